#!/usr/bin/env bash
# publish.sh [--check] TAG: publishes the files in target/dist as the GitHub release of a tag. --check only checks the arguments.
#
# gh finds the repository and its token in GH_REPO and GH_TOKEN. With REGISTRY=HOST/OWNER, REGISTRY_USER and REGISTRY_PASSWORD, the
# image is pushed to REGISTRY/heronry and the chart to REGISTRY/charts/heronry. The release comes last, so a failed run can be retried.
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "heronry: $*" >&2; exit 1; }

tag=${*: -1} version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml) registry=${REGISTRY:-}
[ "$tag" = "v$version" ] || fail "the tag is '$tag', but the version in Cargo.toml needs TAG=v$version"
if [ -n "$registry" ]; then
  [[ $registry =~ ^[[:alnum:]-]+([.:][[:alnum:]-]+)+(/[[:alnum:]][[:alnum:]._-]*)+$ ]] || fail "REGISTRY is '$registry', but must be HOST/OWNER"
  [[ -n ${REGISTRY_USER:-} && -n ${REGISTRY_PASSWORD:-} ]] || fail "pushing to $registry needs REGISTRY_USER and REGISTRY_PASSWORD"
fi
[ "$1" != --check ] || exit 0

cd target/dist
sha256sum --check --quiet SHA256SUMS
command -v gh >/dev/null || ../../tools/install-servers.sh gh
! gh release view "$tag" >/dev/null 2>&1 || fail "$tag is released already, and its files are not replaced"
if [ -n "$registry" ]; then
  registry=${registry,,} logins=$(mktemp -d)
  trap 'rm -rf "$logins"' EXIT
  export REGISTRY_AUTH_FILE=$logins/auth.json HELM_REGISTRY_CONFIG=$logins/auth.json
  command -v skopeo >/dev/null || ../../tools/install-servers.sh skopeo
  helm=$(../../tools/chart/setup.sh)/bin/helm
  skopeo login --username "$REGISTRY_USER" --password-stdin "${registry%%/*}" <<<"$REGISTRY_PASSWORD"
  skopeo copy --quiet "docker-archive:heronry-$version-image-$(uname -m).tar" "docker://$registry/heronry:$version"
  "$helm" push "heronry-$version.tgz" "oci://$registry/charts"
else
  echo 'heronry: REGISTRY is not set, so the image and the chart are published only as files of the release' >&2
fi
gh release create "$tag" --verify-tag --title "Heronry $version" --notes "Check the files with \`sha256sum -c SHA256SUMS\`." ./*
