# shellcheck shell=bash source=/dev/null
# examples/device-certificates.
. /tests/common.sh || exit
cp /usr/share/doc/heronry/examples/device-certificates/* .
self_signed iot.example.org | tee /etc/heronry/server.pem | openssl x509 >/usr/local/share/ca-certificates/broker.crt
update-ca-certificates >/dev/null 2>&1
export HERONRY_CONFIG=/etc/heronry/heronry.toml

# as FILE CLIENT FLAG...: one of mosquitto's clients, with this certificate.
as() { "mosquitto_$2" -h iot.example.org -p 8883 --capath /etc/ssl/certs --cert "$1" --key "$1" -V 5 -q 1 "${@:3}" 2>&1; }
logs_in() { outcome as "$1" pub -t devices/pump-7/state -m on; }
public_key() { openssl x509 -noout -pubkey -in "$1"; }

# The first certificates are due at once.
DAYS=30 follow devices 1
expect 'a second init is refused' "$(outcome ./authority.sh init)" fails
start_service
follow devices 2
await prints 'certificates/\+/request' bash -c 'heronry session list authority | grep -o "authority@[^[:space:]]*" | xargs heronry session show'
expect 'the first certificate logs in' "$(logs_in pump-7.pem)" works

request=$(openssl req -new -key pump-7.pem -subj /CN=pump-8)
expect "a device cannot ask in another's topic" \
  "$(outcome prints 'Not authorized' as pump-7.pem pub -t certificates/pump-8/request -m "$request")" works
expect "a request with another's name gets the device's own" \
  "$(as pump-7.pem rr -W 60 -t certificates/pump-7/request -e certificates/pump-7/issued -m "$request" | openssl x509 -noout -subject)" 'subject=CN = pump-7'
as pump-7.pem pub -t certificates/pump-7/request -m 'no request'
await grep 'not renewed: pump-7' page.log

cp pump-7.pem first.pem
follow devices 3
expect 'a renewal brings a new key' "$(outcome test "$(public_key pump-7.pem)" != "$(public_key first.pem)")" works
cp pump-7.pem second.pem
follow devices 3
expect 'a certificate that is not due stays' "$(outcome cmp pump-7.pem second.pem)" works
expect 'the authority renews its own login' "$(outcome ./renew.sh iot.example.org authority)" works

heronry certificate revoke --file first.pem >/dev/null
expect 'revoking the first certificate leaves the second' "$(logs_in first.pem) $(logs_in second.pem)" 'fails works'
cp first.pem pump-7.pem
expect 'a renewal that fails keeps the file' "$(outcome ./renew.sh iot.example.org pump-7) $(outcome cmp pump-7.pem first.pem)" 'fails works'
heronry user disable pump-7 >/dev/null
expect 'disabling the account shuts out the second too' "$(logs_in second.pem)" fails
