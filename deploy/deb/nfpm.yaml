# The Debian package. tools/dist.sh runs nfpm in an unpacked archive, to which the paths are relative.
name: vipkv
arch: ${ARCH}
version: ${VERSION}
release: "1"
section: database
priority: optional
maintainer: ${MAINTAINER}
homepage: https://github.com/vipkv/vipkv
license: Apache-2.0
description: |-
  distributed, replicated, encrypted key-value store
  VIPKV stores keys and streams for many tenants, with transactions. One
  program is the node, the command-line client and a demo cluster.
depends: [adduser]
scripts:
  postinstall: deb/postinst
  preremove: deb/prerm
  postremove: deb/postrm
contents:
  - {src: vipkv, dst: /usr/bin/vipkv, file_info: {mode: 0755}}
  - {src: deb/vipkv.service, dst: /usr/lib/systemd/system/vipkv.service}
  - {src: deb/vipkv-backup.service, dst: /usr/lib/systemd/system/vipkv-backup.service}
  - {src: deploy/vipkv-backup.timer, dst: /usr/lib/systemd/system/vipkv-backup.timer}
  - {src: deb/vipkv-backup-prune.service, dst: /usr/lib/systemd/system/vipkv-backup-prune.service}
  - {src: deploy/vipkv-backup-prune.timer, dst: /usr/lib/systemd/system/vipkv-backup-prune.timer}
  - {src: deploy/vipkv.yaml, dst: /etc/vipkv/vipkv.yaml, type: config|noreplace}
  - {src: completions/vipkv.bash, dst: /usr/share/bash-completion/completions/vipkv}
  - {src: completions/_vipkv, dst: /usr/share/zsh/vendor-completions/_vipkv}
  - {src: completions/vipkv.fish, dst: /usr/share/fish/vendor_completions.d/vipkv.fish}
  - {src: deb/doc, dst: /usr/share/doc/vipkv, type: tree}
  - {src: LICENSE, dst: /usr/share/doc/vipkv/copyright}
