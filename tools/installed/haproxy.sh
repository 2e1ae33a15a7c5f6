# shellcheck shell=bash source=/dev/null
# examples/haproxy, with all its addresses on this machine.
. /tests/common.sh || exit
cp /usr/share/doc/heronry/examples/haproxy/* .
for address in 192.0.2.{1,77} 10.0.0.{1,2,3,10}; do ip address add "$address" dev lo; done
echo '192.0.2.1 iot.example.org' >/etc/hosts
self_signed iot.example.org >/etc/heronry/server.pem
self_signed heronry | tee /etc/heronry/{node.key,node.pem} | openssl x509 >/etc/heronry/ca.pem
cp heronry.toml /etc/heronry
export HERONRY_CONFIG=/etc/heronry/heronry.toml

nodes=()
for node in 2 3; do
  sed "/^seeds/!s/10.0.0.1:/10.0.0.$node:/" heronry.toml >"$node.toml"
  heronry run --config "$node.toml" --data "data$node" --set "peer.machine=machine-$node" >"node$node.log" 2>&1 &
  nodes[node]=$!
  disown
done
start_service
follow HAProxy
mkdir -p /run/haproxy
haproxy -f /etc/haproxy/haproxy.cfg >haproxy.log 2>&1 &

# column PROXY NAME: a column of HAProxy's statistics, for the three nodes.
column() {
  socat -t 60 - /run/haproxy/admin.sock <<<'show stat' |
    awk -F , -v proxy="$1" -v name="$2" 'NR == 1 { while ($++at != name); } $1 == proxy && $2 ~ /^node/ { print $at }' | xargs
}
await prints 'to do +nothing' heronry cluster status
await prints '^200 200 200$' column ready check_code
await prints '^UP UP UP$' column devices status
heronry user add juliet --password wherefore >/dev/null

mqtt=(-h iot.example.org -p 8883 -A 192.0.2.77 --cafile /etc/heronry/server.pem -u juliet -P wherefore -t news -q 1)
for device in 1 2 3; do
  # mosquitto_sub ends when its TLS connection is cut, where a device connects again.
  until stdbuf -oL mosquitto_sub "${mqtt[@]}" -d -k 65535 -c -i "device$device"; do sleep 1; done >"device$device.log" 2>&1 &
  await grep SUBACK "device$device.log"
done
expect 'each node gets one of three devices' "$(column devices scur)" '1 1 1'
expect "the broker knows the devices' address" "$(outcome prints 192.0.2.77 heronry session show juliet@iot.example.org/device1)" works
sleep $(($(grep -oP 'timeout client \K\d+' haproxy.cfg) + 3))
expect 'idle devices outlast the short time-outs' "$(column devices scur), $(column devices stot)" '1 1 1, 1 1 1'
stock_clients iot.example.org /etc/heronry/server.pem

kill -KILL "${nodes[3]}"
await prints '^UP UP DOWN' column devices status
await mosquitto_pub "${mqtt[@]}" -m 'two are left'
for device in 1 2 3; do await grep 'two are left' "device$device.log"; done
echo 'ok      the device of a killed node goes on at another'

kill -KILL "${nodes[2]}"
await prints '^503' column ready check_code
await prints '^DOWN' column devices status
echo 'ok      a node that listens, but has lost its cluster, gets no devices'
