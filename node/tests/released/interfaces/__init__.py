"""Interfaces of a release. In each module, `describe` gives one as a text, and `lost` what of that is gone today."""
