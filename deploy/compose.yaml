# Three servers and a worker. docs/containers.md says how to build the image and create the secrets.
name: shop

x-node: &node
  image: localhost/mosaik:0.9.0
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]

x-server: &server
  <<: *node
  networks:
    default:
      # One name for the addresses of all servers.
      aliases: [servers]
  healthcheck:
    # BusyBox ignores `no_proxy`, so `-Y` turns the proxy off.
    test: [CMD, wget, -q, -Y, "off", -O, "-", "http://127.0.0.1:8080/readyz"]
    interval: 5s
    start_period: 1m
  # The backups' public key and location. The location also keeps empty servers from forming a new cluster.
  env_file: [secrets/backup.env]
  environment:
    MOSAIK_PEERS: servers:4433
    MOSAIK_CREDENTIALS_FILE: /credentials/creds
    MOSAIK_PORT: "4433"
    MOSAIK_ROLE: server:3
    MOSAIK_DATA_DIR: /data/node

# No service depends on another's health: at the first start, no server is ready before all three run.
# Before you remove a server: docker compose exec server-0 mosaik keeper retire NAME
services:
  server-0:
    <<: *server
    command: server -n shop --node-name server-0 --health 127.0.0.1:8080
    volumes: ["data-0:/data", "./secrets/server:/credentials:ro"]
  server-1:
    <<: *server
    command: server -n shop --node-name server-1 --health 127.0.0.1:8080
    volumes: ["data-1:/data", "./secrets/server:/credentials:ro"]
  server-2:
    <<: *server
    command: server -n shop --node-name server-2 --health 127.0.0.1:8080
    volumes: ["data-2:/data", "./secrets/server:/credentials:ro"]
  worker:
    <<: *node
    command: queue work -n shop jobs -- cat
    # A mounted directory shows a replaced file, which a mounted file would not.
    volumes: ["./secrets/worker:/credentials:ro"]
    environment:
      MOSAIK_PEERS: servers:4433
      MOSAIK_CREDENTIALS_FILE: /credentials/creds
    healthcheck:
      test: [CMD, mosaik, inspect, --check]
      interval: 15s
      start_period: 1m

volumes:
  data-0:
  data-1:
  data-2:
