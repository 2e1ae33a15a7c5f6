# shellcheck shell=bash source=/dev/null
# The package as it is installed serves MQTT and XMPP, and the commands that it and `run --try` print can be pasted.
. /tests/common.sh || exit

# paste_from FILE [PREFIX...]: runs the commands in the indented lines, types a password into each, and counts them.
paste_from() {
  local command
  pasted=0
  while read -r command; do
    # The demo would go on until Ctrl-C.
    "${@:2}" bash -c "${command/%loadtest demo/loadtest demo --for 5s}" <<<wherefore >>pasted.log 2>&1
    echo "ok      pasted: $command"
    pasted=$((pasted + 1))
  done < <(grep -oP '^(  .*)?  \K(heronry[a-z-]*|mosquitto_\w+|curl) .*|\x60\Kheronry [^\x60]+' "$1")
}

start_service
service=$!
sed -n '/^Heronry is installed/,/^The manual/p' /install.log >printed
paste_from printed
expect 'the package prints three commands' "$pasted" 3
stock_clients localhost /var/lib/heronry/tls/self-signed.pem
kill "$service"
wait "$service"

chown nobody .
user=(setpriv --reuid nobody --regid nogroup --clear-groups env "HOME=$PWD")
"${user[@]}" heronry run --try >try.log 2>&1 &
await grep '^XMPP clients log in' try.log
paste_from try.log "${user[@]}"
expect 'run --try prints six commands or more' "$((pasted >= 6))" 1
expect 'curl reads what mosquitto_pub has published' "$(outcome grep -F 21.5 pasted.log)" works

cd /usr/share/doc/heronry || exit
grep -haoE 'docs/[a-z/-]+\.md' /usr/bin/heronry{,-loadtest} /install.log helm/heronry/alerts/* | sort -u | xargs stat >/dev/null
echo 'ok      the pages that the programs and the alerts name are installed'
