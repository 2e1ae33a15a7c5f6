"""Areas that came after the release 8403b22.

In each module, `store` is what record.py does before the shards are split. use.py calls `find_lasting` at any date,
and then `find_soon` or `find_years_later`.
"""
