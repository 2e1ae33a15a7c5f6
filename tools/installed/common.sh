# shellcheck shell=bash
# What the tests of this folder share. Each starts without data, in an empty directory, whose logs a failure shows.
# They overwrite /etc and /var, so they are sourced by the path that only the Debian of root.sh has.
set -Eeuo pipefail
cd "$(mktemp -d)" || exit
logs=$PWD
trap 'echo "heronry: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND fails" >&2' ERR
trap '[ $? = 0 ] || tail -v -n 15 "$logs"/*.log >&2' EXIT
find /var/lib/heronry -mindepth 1 -delete
echo '127.0.0.1 localhost iot.example.org' >/etc/hosts

# expect WHAT FOUND WANTED
expect() {
  [ "$2" = "$3" ] || { echo "heronry: $1: '$2', not '$3'" >&2; exit 1; }
  echo "ok      $1"
}

# await COMMAND...: waits for a state that comes about by itself.
await() {
  local deadline=$((SECONDS + 120))
  until "$@" >"$logs/await.log" 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "heronry: this does not come about: $*" >&2; exit 1; }
    sleep 0.3
  done
}

# prints PATTERN COMMAND...
prints() { grep -qE "$1" <<<"$("${@:2}")"; }

# outcome COMMAND...: prints `works` or `fails`.
outcome() { if "$@" >>"$logs/outcome.log" 2>&1; then echo works; else echo fails; fi; }

# start_service: runs the command of the systemd unit as its user, until the broker is ready. $! is the broker.
start_service() {
  local command
  read -ra command < <(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/heronry.service)
  chroot --userspec heronry:heronry / "${command[@]}" >"$logs/heronry.log" 2>&1 &
  await grep '^heronry: ready' "$logs/heronry.log"
}

# follow HEADING [NUMBER]: runs the first block of commands below a heading of the installed page of examples, or that of this number.
follow() {
  local commands
  commands=$(awk -v heading="$1" -v wanted="${2:-1}" '/^## / { below = index($0, heading) } /^```$/ { inside = 0 } inside
    below && /^```sh/ { inside = ++blocks == wanted }' /usr/share/doc/heronry/docs/operate/examples.md)
  bash -exc "${commands:?the page has no such block}" >>"$logs/page.log" 2>&1
}

# self_signed NAME: prints a private key and a certificate for a host.
self_signed() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj "/CN=$1" \
    -addext "subjectAltName=DNS:$1" -addext basicConstraints=CA:FALSE 2>/dev/null
}

# stock_clients DOMAIN AUTHORITY: juliet, with the password wherefore, gets messages through the three ports with verified TLS.
stock_clients() {
  local text=$RANDOM$RANDOM mqtt=(-h "$1" -p 8883 --cafile "$2" -u juliet -P wherefore -t devices/juliet/state -q 1)
  mosquitto_pub "${mqtt[@]}" -r -m "$text"
  expect "mosquitto's clients exchange a message" "$(mosquitto_sub "${mqtt[@]}" -C 1 -W 60)" "$text"
  local xmpp=(env "SSL_CERT_FILE=$2" go-sendxmpp -p wherefore)
  heronry user add romeo --password wherefore --config /etc/heronry/heronry.toml >/dev/null
  "${xmpp[@]}" -u "juliet@$1" -j "$1:5223" --tls --listen >"$logs/xmpp.log" 2>&1 &
  await prints '"priority": *0' heronry session list juliet --json --config /etc/heronry/heronry.toml
  "${xmpp[@]}" -u "romeo@$1" -j "$1:5222" "juliet@$1" <<<"$text"
  await grep "$text" "$logs/xmpp.log"
  kill $!
  echo "ok      go-sendxmpp sends with STARTTLS, and receives with direct TLS"
}
