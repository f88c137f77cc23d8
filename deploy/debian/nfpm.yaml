# The Debian package. tools/release reads this file, sets the variables in it, and adds the manual.
name: pbft
version: ${VERSION}
version_schema: none # The version is already in Debian's form.
arch: ${ARCH}
section: net
priority: optional
# Debian requires a mail address. The project has none, and takes reports at its home page.
maintainer: The pbft maintainers <maintainers@pbft.invalid>
homepage: https://github.com/pbft-go/pbft
license: Apache-2.0
description: |-
  replicated state machine that tolerates Byzantine faults
  A cluster of 3f+1 replicas stays correct while up to f of them crash, lose
  their disks, lie or collude. This package contains the server, pbftd, and the
  command-line client, pbft.
depends:
  - passwd # for useradd

scripts:
  postinstall: deploy/debian/postinst
  preremove: deploy/debian/prerm
  postremove: deploy/debian/postrm

# Every file has an explicit mode, so that the umask of the clone does not matter.
contents:
  - {src: "${PROGRAMS}/pbftd", dst: /usr/bin/pbftd, expand: true, file_info: &program {mode: 0755}}
  - {src: "${PROGRAMS}/pbft", dst: /usr/bin/pbft, expand: true, file_info: *program}
  - {src: deploy/systemd/pbftd.service, dst: /usr/lib/systemd/system/pbftd.service, file_info: &text {mode: 0644}}
  - {src: deploy/systemd/pbftd.env, dst: /etc/default/pbftd, type: config|noreplace, file_info: *text}
  - {src: deploy/systemd/pbft-proxy@.service, dst: /usr/lib/systemd/system/, file_info: *text}
  - src: deploy/systemd/pbft-proxy-etcd.env
    dst: /etc/default/pbft-proxy-etcd
    type: config|noreplace
    file_info: *text
  - src: deploy/systemd/pbft-proxy-json.env
    dst: /etc/default/pbft-proxy-json
    type: config|noreplace
    file_info: *text
  - {src: deploy/debian/logrotate, dst: /etc/logrotate.d/pbft, type: config|noreplace, file_info: *text}

  - src: ${GENERATED}/pbftd.bash
    dst: /usr/share/bash-completion/completions/pbftd
    expand: true
    file_info: *text
  - src: ${GENERATED}/pbft.bash
    dst: /usr/share/bash-completion/completions/pbft
    expand: true
    file_info: *text
  - {src: "${GENERATED}/pbftd.zsh", dst: /usr/share/zsh/vendor-completions/_pbftd, expand: true, file_info: *text}
  - {src: "${GENERATED}/pbft.zsh", dst: /usr/share/zsh/vendor-completions/_pbft, expand: true, file_info: *text}
  - {src: "${GENERATED}/pbftd.fish", dst: /usr/share/fish/vendor_completions.d/, expand: true, file_info: *text}
  - {src: "${GENERATED}/pbft.fish", dst: /usr/share/fish/vendor_completions.d/, expand: true, file_info: *text}

  - {src: deploy/debian/copyright, dst: /usr/share/doc/pbft/, file_info: *text}
  - {src: deploy/debian/lintian-overrides, dst: /usr/share/lintian/overrides/pbft, file_info: *text}
  - {src: "${GENERATED}/changelog.gz", dst: /usr/share/doc/pbft/, expand: true, file_info: *text}
  - {src: "${PROGRAMS}/THIRD-PARTY-LICENSES", dst: /usr/share/doc/pbft/, expand: true, file_info: *text}
  - {src: deploy/systemd/encrypted-key.conf, dst: /usr/share/pbft/, file_info: *text}
  - {src: deploy/prometheus/prometheus.yml, dst: /usr/share/pbft/, file_info: *text}
  - {src: deploy/prometheus/alerts.yml, dst: /usr/share/pbft/, file_info: *text}
  - {src: deploy/grafana/dashboard.json, dst: /usr/share/pbft/, file_info: *text}
