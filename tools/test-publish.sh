#!/usr/bin/env bash
# Tests publish.sh with the files in target/dist, a real registry on loopback, and a gh that only writes down its arguments.
set -euo pipefail
cd "$(dirname "$0")/.."
tools/install-servers.sh docker-registry skopeo apache2-utils openssl
work=$(mktemp -d) pid=''
trap '[ -z "$pid" ] || kill "$pid"; rm -rf "$work"' EXIT
expect() {
  [ "$2" = "$3" ] || { echo "heronry: $1: '$2', not '$3'" >&2; exit 1; }
  echo "ok      $1"
}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) helm=$(tools/chart/setup.sh)/bin/helm
ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=registry -addext "subjectAltName=IP:$ip" -keyout "$work/key" -out "$work/certificate" 2>/dev/null
htpasswd -Bbn juliet wherefore >"$work/users"
cat >"$work/registry.yml" <<YAML
version: 0.1
storage: { filesystem: { rootdirectory: $work/store } }
http: { addr: "$ip:5000", tls: { certificate: $work/certificate, key: $work/key } }
auth: { htpasswd: { realm: test, path: $work/users } }
YAML
docker-registry serve "$work/registry.yml" >"$work/log" 2>&1 &
pid=$!
curl --silent --noproxy '*' --retry 30 --retry-delay 1 --retry-connrefused --cacert "$work/certificate" "https://$ip:5000/" >/dev/null
install -D /dev/stdin "$work/bin/gh" <<SCRIPT
#!/bin/sh
if [ "\$2" = view ]; then test -f "$work/released"; else printf '%s\n' "\$@" >"$work/released"; fi
SCRIPT

# publish TAG PASSWORD: prints whether a release was made.
publish() {
  PATH=$work/bin:$PATH SSL_CERT_FILE=$work/certificate REGISTRY=$ip:5000/Capulet REGISTRY_USER=juliet REGISTRY_PASSWORD=$2 \
    tools/publish.sh "$1" >"$work/said" 2>&1 || true
  if [ -f "$work/released" ]; then echo released; else cat "$work/said"; fi
}
expect 'a tag of another version is refused' "$(publish v0.0.1 wherefore | grep -o 'needs TAG=.*')" "needs TAG=v$version"
expect 'no release is made when the registry refuses' "$(publish "v$version" wrong | grep -o 'invalid username/password')" 'invalid username/password'
expect 'the right tag is published' "$(publish "v$version" wherefore)" released
publish "v$version" wherefore >/dev/null
expect 'and only once' "$(grep -o 'released already' "$work/said")" 'released already'
expect 'the release has every file' "$(sed -n 's|^\./||p' "$work/released")" "$(ls target/dist)"

export SSL_CERT_FILE=$work/certificate
expect 'the registry has the image' "$(skopeo inspect --creds juliet:wherefore --config "docker://$ip:5000/capulet/heronry:$version")" \
  "$(skopeo inspect --config "docker-archive:target/dist/heronry-$version-image-$(uname -m).tar")"
"$helm" pull --username juliet --password wherefore --version "$version" --destination "$work" "oci://$ip:5000/capulet/charts/heronry" >/dev/null 2>&1
cmp "$work/heronry-$version.tgz" "target/dist/heronry-$version.tgz"
echo 'ok      the registry has the chart'
