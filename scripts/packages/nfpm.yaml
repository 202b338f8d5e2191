# The .deb and the .rpm. build.sh sets the variables, and prepares the files that this names.
name: bucketdb
version: ${VERSION}
release: ${REVISION}
arch: ${ARCH}
platform: linux
section: net
priority: optional
maintainer: The BucketDB Authors
homepage: https://github.com/skshohagmiah/bucketdb
license: MIT
description: |-
  Distributed object store with an S3 API and a POSIX mount
  One program is the storage node, the FUSE mount and the command line.
  Installing it starts nothing: "bucketdb setup" creates a node.
recommends: [fuse3] # for mounts by users other than root
overrides:
  deb:
    depends: [procps] # /bin/kill, which reloads a node

# No configuration, secret or data directory belongs to the package, so removing it leaves them all.
contents:
  - {src: bucketdb, dst: /usr/bin/bucketdb, file_info: {mode: 0755}}
  # The links are absolute, because /usr/sbin is itself a link to bin on some systems.
  - {src: /usr/bin/bucketdb, dst: /usr/sbin/mount.fuse.bucketdb, type: symlink, file_info: {mode: 0777}}
  - {src: /usr/bin/bucketdb, dst: /usr/sbin/umount.fuse.bucketdb, type: symlink, file_info: {mode: 0777}}
  - {src: systemd/*.service, dst: /usr/lib/systemd/system/}
  - {src: systemd/*.target, dst: /usr/lib/systemd/system/}
  - {src: man/*.1.gz, dst: /usr/share/man/man1/}
  - {src: completions/bucketdb.bash, dst: /usr/share/bash-completion/completions/bucketdb}
  - {src: completions/bucketdb.fish, dst: /usr/share/fish/vendor_completions.d/bucketdb.fish}
  - {src: completions/_bucketdb, dst: /usr/share/zsh/vendor-completions/_bucketdb, packager: deb}
  - {src: completions/_bucketdb, dst: /usr/share/zsh/site-functions/_bucketdb, packager: rpm}
  - {src: doc, dst: /usr/share/doc/bucketdb, type: tree}
  - {src: copyright, dst: /usr/share/doc/bucketdb/copyright, packager: deb}
  - {src: copyright, dst: /usr/share/licenses/bucketdb/LICENSE, type: license, packager: rpm}
  - {src: needrestart.conf, dst: /etc/needrestart/conf.d/bucketdb.conf, type: config, packager: deb}

scripts:
  postinstall: postinstall.sh
  preremove: preremove.sh
  postremove: postremove.sh

rpm:
  buildhost: localhost # the default is the machine's name, which would change the bytes
