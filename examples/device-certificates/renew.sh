#!/usr/bin/env bash
# renew.sh HOST NAME: what a device does once a day. If the certificate in NAME.pem ends within 180 days, the device
# logs in with it, and asks authority.sh for the next one. After a failure the file is as it was.
set -euo pipefail
umask 077
host=${1:?usage: renew.sh HOST NAME} name=${2:?usage: renew.sh HOST NAME}
file=$name.pem
if openssl x509 -in "$file" -noout -checkend $((180 * 86400)) >/dev/null; then exit 0; fi

# The new private key never leaves the device.
trap 'rm -f "$file.new"' EXIT
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$file.new"
request=$(openssl req -new -key "$file.new" -subj "/CN=$name")
broker=(-h "$host" -p 8883 --capath /etc/ssl/certs -q 1 -W 30)
mosquitto_rr "${broker[@]}" --cert "$file" --key "$file" \
  -t "certificates/$name/request" -e "certificates/$name/issued" -m "$request" >>"$file.new"

# The device gives up its certificate only when the next one has logged in.
mosquitto_sub "${broker[@]}" --cert "$file.new" --key "$file.new" -t "certificates/$name/issued" -E
sync "$file.new"
mv "$file.new" "$file"
