# The .deb and the .rpm. scripts/release stages the generated files and runs nfpm from the repository's root.
name: atoll
arch: ${PACKAGE_ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
maintainer: The atoll project
license: Apache-2.0
description: |-
  Kubernetes for small sites, and a hub that manages fleets of them
  One static binary runs a node (atoll.service), a hub (atoll-hub.service) and
  the fleet commands. The package enables neither service.
contents:
  - {src: out/release/binary/atoll, dst: /usr/bin/atoll, file_info: {mode: 0755}}
  - {src: out/release/stage/atoll-killall.sh, dst: /usr/bin/atoll-killall.sh, file_info: {mode: 0755}}
  - {src: pkg/upgrade/hostupdate/apt.sh, dst: /usr/lib/atoll/host-update-apt, packager: deb, file_info: {mode: 0755}}
  - {src: out/release/stage/atoll.service, dst: /usr/lib/systemd/system/atoll.service, file_info: {mode: 0644}}
  - {src: scripts/packaging/atoll-hub.service, dst: /usr/lib/systemd/system/atoll-hub.service, file_info: {mode: 0644}}
  - {src: scripts/packaging/sysusers.conf, dst: /usr/lib/sysusers.d/atoll.conf, file_info: {mode: 0644}}
  # Only root reads these two: they hold tokens and database passwords.
  - {src: scripts/packaging/atoll.default, dst: /etc/default/atoll, type: config|noreplace, file_info: {mode: 0600}}
  - {src: scripts/packaging/atoll-hub.default, dst: /etc/default/atoll-hub, type: config|noreplace, file_info: {mode: 0600}}
  - {src: out/release/stage/completion.bash, dst: /usr/share/bash-completion/completions/atoll, file_info: {mode: 0644}}
  - {src: out/release/stage/completion.zsh, dst: /usr/share/zsh/vendor-completions/_atoll, packager: deb, file_info: {mode: 0644}}
  - {src: out/release/stage/completion.zsh, dst: /usr/share/zsh/site-functions/_atoll, packager: rpm, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/atoll/copyright, packager: deb, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/licenses/atoll/LICENSE, packager: rpm, type: license, file_info: {mode: 0644}}
scripts:
  postinstall: scripts/packaging/postinstall.sh
  preremove: scripts/packaging/preremove.sh
  postremove: scripts/packaging/postremove.sh
rpm:
  buildhost: localhost # the default, the machine's name, would make the file differ between machines
