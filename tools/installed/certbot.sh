# shellcheck shell=bash source=/dev/null
# examples/certbot, with Pebble as the ACME server.
. /tests/common.sh || exit
cp /usr/share/doc/heronry/examples/certbot/* .
rm -f /etc/heronry/server.pem

self_signed localhost >acme.pem
echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
  "certificate": "acme.pem", "privateKey": "acme.pem", "httpPort": 80, "tlsPort": 443}}' >pebble.json
PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json >pebble.log 2>&1 &
await curl --fail --cacert acme.pem --output root.pem https://localhost:15000/roots/0
await curl --fail --cacert acme.pem https://localhost:14000/dir
printf '%s\n' 'server = https://localhost:14000/dir' {agree-tos,register-unsafely-without-email,non-interactive}' = true' >/etc/letsencrypt/cli.ini
export REQUESTS_CA_BUNDLE=$PWD/acme.pem

follow "Let's Encrypt"
expect 'only root and the broker read the private key' "$(stat -c '%U:%G %a' /etc/heronry/server.pem)" 'root:heronry 640'
HERONRY_TLS__CHECK_INTERVAL=1s start_service
heronry user add juliet --password wherefore --config /etc/heronry/heronry.toml >/dev/null
stock_clients iot.example.org root.pem

mqtt=(-h iot.example.org -p 8883 --cafile root.pem -u juliet -P wherefore -t news -q 1)
stdbuf -oL mosquitto_sub "${mqtt[@]}" -d >device.log 2>&1 &
await grep SUBACK device.log
certbot renew --force-renewal --no-random-sleep-on-renew >renew.log 2>&1
renewed=$(openssl x509 -noout -serial -in /etc/letsencrypt/archive/iot.example.org/cert2.pem)
shown() { openssl s_client -connect "iot.example.org:$1" </dev/null | openssl x509 -noout -serial; }
for port in 8883 5223; do await prints "$renewed" shown $port; done
mosquitto_pub "${mqtt[@]}" -m renewed
await grep renewed device.log
expect 'the renewed certificate is shown, and a device has kept its connection' "$(grep -c 'sending CONNECT' device.log)" 1
