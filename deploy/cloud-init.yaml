#cloud-config
# Turns a blank machine with systemd and curl into a mosaik server. Replace every CHANGE-ME, and give
# all servers the same file. docs/containers.md says who can read the secrets in it.
write_files:
  - path: /etc/mosaik/release.env
    permissions: "0600"
    content: |
      # A release's .tar.gz for this machine's processor, and its checksum from SHA256SUMS.
      URL='CHANGE-ME'
      SHA256=CHANGE-ME

  - path: /etc/mosaik/server.env
    permissions: "0600"
    content: |
      NETWORK=shop
      # HOST:4433, where HOST has the addresses of all servers. Separate several seeds with commas.
      MOSAIK_PEERS=CHANGE-ME
      MOSAIK_PORT=4433
      MOSAIK_ROLE=server:3
      # s3://BUCKET/PREFIX. It also keeps empty servers from forming a new cluster.
      MOSAIK_BACKUP_TO=CHANGE-ME
      # The output of `mosaik backup keygen backup.key`. Keep that file off the servers.
      MOSAIK_BACKUP_PUBLIC_KEY=CHANGE-ME
      AWS_REGION=CHANGE-ME
      # To use the machine's role, replace both keys with MOSAIK_BACKUP_PLATFORM_CREDENTIALS=1.
      AWS_ACCESS_KEY_ID=CHANGE-ME
      AWS_SECRET_ACCESS_KEY=CHANGE-ME
      # Neither endpoint has authentication, and the metrics name your topics.
      OPTIONS=--health=0.0.0.0:8080 --metrics=127.0.0.1:9464

  - path: /etc/mosaik/launch.env
    permissions: "0600"
    content: |
      # In an EC2 Auto Scaling group: its name, its launch lifecycle hook, and its region.
      GROUP=
      HOOK=
      export AWS_DEFAULT_REGION=

  # The output of `mosaik credentials issue shop.root --server`, with every line indented.
  - path: /etc/mosaik/server.creds
    permissions: "0600"
    content: |
      CHANGE-ME

  - path: /usr/local/sbin/mosaik-install
    permissions: "0700"
    content: |
      #!/bin/sh
      # Installs the release that release.env names, and restarts the server. Run it again to upgrade.
      set -eu
      cd /etc/mosaik
      if grep -l 'CHANGE[-]ME' release.env server.env server.creds >&2; then
          echo "mosaik-install: these files in /etc/mosaik still have placeholders" >&2
          exit 1
      fi
      # shellcheck source=/dev/null
      . ./release.env

      download=$(mktemp -d)
      trap 'rm -rf "$download"' EXIT
      curl --fail --silent --show-error --location --retry 8 --retry-connrefused \
          --output "$download/archive" "$URL"
      echo "$SHA256  $download/archive" | sha256sum --check --strict --quiet
      tar -xzf "$download/archive" -C "$download" --strip-components=1
      install -m 755 "$download/mosaik" /usr/local/bin/mosaik

      id mosaik >/dev/null 2>&1 ||
          useradd --system --user-group --home-dir /var/lib/mosaik --shell /usr/sbin/nologin mosaik
      # The server reads this file itself, so that it notices a renewed one.
      chgrp mosaik . server.creds
      chmod 750 .
      chmod 640 server.creds
      chmod 600 server.env
      systemctl daemon-reload
      systemctl enable mosaik.service
      systemctl restart mosaik.service

  - path: /usr/local/sbin/mosaik-complete-launch
    permissions: "0700"
    content: |
      #!/bin/sh
      # Holds the instance in its launch hook until the server is ready. An instance refresh would
      # otherwise destroy the next server before this one has its copy.
      set -eu
      # shellcheck source=/dev/null
      . /etc/mosaik/launch.env
      [ -n "$GROUP$HOOK" ] || exit 0
      instance=$(cloud-init query v1.instance_id)
      hook() {
          aws autoscaling "$@" --auto-scaling-group-name "$GROUP" --lifecycle-hook-name "$HOOK" \
              --instance-id "$instance"
      }
      # Either call fails if the hook has not begun yet.
      until curl --fail --silent --max-time 5 http://127.0.0.1:8080/readyz; do
          hook record-lifecycle-action-heartbeat || echo "mosaik-complete-launch: the hook may time out" >&2
          sleep 10
      done
      for _ in 1 2 3 4 5 6; do
          hook complete-lifecycle-action --lifecycle-action-result CONTINUE && exit 0
          sleep 10
      done
      exit 1

  # A copy of mosaik.service, which .ci/deploy compares.
  - path: /etc/systemd/system/mosaik.service
    permissions: "0644"
    content: |
      # A mosaik server. It needs the user `mosaik`, and the two files that cloud-init.yaml writes to /etc/mosaik.
      [Unit]
      Description=mosaik server
      # Also keeps the network up while a stopping server hands its votes over.
      After=network.target
      StartLimitIntervalSec=0

      [Service]
      User=mosaik
      EnvironmentFile=/etc/mosaik/server.env
      Environment=MOSAIK_PRESET=lan MOSAIK_RUNTIME_DIR=/run/mosaik
      # As options, a missing role or backup location is an error. As variables, they would be optional.
      ExecStart=/usr/local/bin/mosaik server --network=${NETWORK} --node-name=%H \
          --credentials=/etc/mosaik/server.creds --data-dir=/var/lib/mosaik/node \
          --role=${MOSAIK_ROLE} --backup-to=${MOSAIK_BACKUP_TO} $OPTIONS
      Restart=always
      RestartSec=2
      # The hand-over takes up to 20 s, and closing follows it.
      TimeoutStopSec=60
      LimitNOFILE=65536

      StateDirectory=mosaik
      StateDirectoryMode=0700
      RuntimeDirectory=mosaik
      RuntimeDirectoryMode=0700
      RuntimeDirectoryPreserve=yes
      UMask=0077

      # If the backup location is a directory, add it as ReadWritePaths= and RequiresMountsFor=.
      ProtectSystem=strict
      ProtectHome=yes
      PrivateTmp=yes
      PrivateDevices=yes
      ProtectClock=yes
      ProtectControlGroups=yes
      ProtectHostname=yes
      ProtectKernelLogs=yes
      ProtectKernelModules=yes
      ProtectKernelTunables=yes
      ProtectProc=invisible
      NoNewPrivileges=yes
      CapabilityBoundingSet=
      LockPersonality=yes
      MemoryDenyWriteExecute=yes
      RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK
      RestrictNamespaces=yes
      RestrictRealtime=yes
      RestrictSUIDSGID=yes
      SystemCallArchitectures=native
      SystemCallFilter=@system-service
      SystemCallErrorNumber=EPERM

      [Install]
      WantedBy=multi-user.target

runcmd:
  - /usr/local/sbin/mosaik-install && /usr/local/sbin/mosaik-complete-launch
