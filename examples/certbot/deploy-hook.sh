#!/bin/sh
# certbot runs this after it has got or renewed the certificate. Only root can read certbot's files, so the broker gets a copy.
# The broker finds the new file within `tls.check_interval`, a minute by default, and disconnects no client.
set -eu
from=${RENEWED_LINEAGE:?certbot sets it to a folder of /etc/letsencrypt/live}
to=/etc/heronry/server.pem

# The private key and the chain are one file that is renamed into place, so the broker never reads half a renewal.
umask 077
cat "$from/privkey.pem" "$from/fullchain.pem" >"$to.new"
chown root:heronry "$to.new"
chmod 640 "$to.new"
sync "$to.new"
mv "$to.new" "$to"
