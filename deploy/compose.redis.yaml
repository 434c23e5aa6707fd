# Lets the nodes of compose.yaml serve Redis clients, at localhost:6381 to 6383:
#
#   docker compose -p sisyphus -f deploy/compose.yaml -f deploy/compose.redis.yaml up --build --detach

x-environment: &environment
  SISYPHUS_LISTEN_RESP: 0.0.0.0:6379

services:
  node-1:
    environment: *environment
    ports: ["127.0.0.1:6381:6379"]
  node-2:
    environment: *environment
    ports: ["127.0.0.1:6382:6379"]
  node-3:
    environment: *environment
    ports: ["127.0.0.1:6383:6379"]
