#!/bin/sh
# Writes the files beside this script with crane and cosign 3, against a registry on loopback. Nothing else is called.
# Each NAME/ is an OCI layout of a signature; image.digest is what was signed.
set -eu
cd "$(dirname "$0")"
work=$(mktemp -d)
crane registry serve --address "127.0.0.1:${PORT:-45871}" >"$work/log" 2>&1 &
registry=$!
trap 'kill "$registry"; rm -rf "$work"' EXIT
repository=127.0.0.1:${PORT:-45871}/till
until crane catalog "${repository%/*}" >/dev/null 2>&1; do sleep 1; done

echo till >"$work/file"
tar -C "$work" -cf "$work/layer.tar" file
crane append --oci-empty-base -f "$work/layer.tar" -t "$repository:1" >/dev/null
digest=$(crane digest "$repository:1")
echo "$digest" >image.digest

export COSIGN_PASSWORD=
(cd "$work" && cosign generate-key-pair)
cp "$work/cosign.pub" cosign.pub
offline="--yes --key $work/cosign.key --use-signing-config=false --tlog-upload=false"
tag=$repository:sha256-${digest#sha256:}
rm -rf bundle simple attestation

# The newest referrer is the last one in the index under the fallback tag.
newest() { crane manifest "$tag" | grep -o 'sha256:[0-9a-f]\{64\}' | tail -n 1; }
# shellcheck disable=SC2086 # offline is a list of flags
{
	cosign sign $offline "$repository@$digest"
	crane pull --format oci "$repository@$(newest)" bundle
	cosign sign $offline --new-bundle-format=false "$repository@$digest"
	crane pull --format oci "$tag.sig" simple
	crane delete "$tag"
	echo '{"result":"failed"}' >"$work/scan.json"
	cosign attest $offline --type https://example.com/scan --predicate "$work/scan.json" "$repository@$digest"
	crane pull --format oci "$repository@$(newest)" attestation
}
