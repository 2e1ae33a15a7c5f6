#!/usr/bin/env bash
# A small certificate authority for devices, of OpenSSL 3 and mosquitto's clients. Its files are in the working directory.
#
#   authority.sh init         makes the authority: devices-ca.pem and devices-ca.key
#   authority.sh issue NAME   writes NAME.pem: a private key and the first certificate of that account
#   authority.sh serve HOST   answers the requests of renew.sh at this broker, logged in with authority.pem
#
# Let a service manager restart `serve`, and renew authority.pem with renew.sh like a device's file.
set -euo pipefail
umask 077
days=${DAYS:-365}
# Names become parts of subjects and topics, where other characters have a meaning.
name_pattern='[a-z0-9][a-z0-9._-]{0,63}'

new_key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256; }

# sign NAME: reads a request and prints a certificate. To use another authority, replace this function.
# Only the public key is taken from the request: a device chooses neither its name nor its extensions.
sign() {
  openssl x509 -req -CA devices-ca.pem -CAkey devices-ca.key -days "$days" -subj "/CN=$1" \
    -extfile <(printf '%s\n' basicConstraints=critical,CA:FALSE keyUsage=critical,digitalSignature extendedKeyUsage=clientAuth)
}

init() {
  [ ! -e devices-ca.key ] || { echo 'authority.sh: this directory has an authority already' >&2; exit 1; }
  new_key >devices-ca.key
  openssl req -x509 -key devices-ca.key -days 10950 -subj '/CN=Authority for devices' \
    -addext keyUsage=critical,keyCertSign,cRLSign -out devices-ca.pem
}

issue() {
  [[ $1 =~ ^$name_pattern$ ]] || { echo "authority.sh: a name must match $name_pattern" >&2; exit 2; }
  [ ! -e "$1.pem" ] || { echo "authority.sh: $1.pem exists already" >&2; exit 1; }
  key=$(new_key)
  certificate=$(openssl req -new -key <(echo "$key") -subj "/CN=$1" | sign "$1")
  printf '%s\n' "$key" "$certificate" >"$1.pem"
}

serve() {
  broker=(-h "$1" -p 8883 --capath /etc/ssl/certs --cert authority.pem --key authority.pem -q 1)
  # Payloads come in hexadecimal, so that a request is one line whatever it contains.
  mosquitto_sub "${broker[@]}" -t 'certificates/+/request' -R -F '%X:%t' | while IFS=: read -r request topic; do
    # The rules in apply.toml let only that account publish to this topic.
    [[ $topic =~ ^certificates/($name_pattern)/request$ ]] || continue
    name=${BASH_REMATCH[1]}
    if certificate=$(basenc --decode --base16 <<<"$request" | sign "$name") &&
      mosquitto_pub "${broker[@]}" -t "certificates/$name/issued" -m "$certificate"; then
      echo "renewed: $name"
    else
      echo "not renewed: $name" >&2
    fi
  done
}

case ${1:-}/$# in
  init/1 | issue/2 | serve/2) "$@" ;;
  *) sed -n 's/^#   //p' "$0" >&2; exit 2 ;;
esac
