# Three nodes on one machine. `make image`, then `docker compose -f deploy/compose.yaml up -d --wait` forms the cluster.
# The volume "secrets" holds the keyfile and the admin credential. See docs/deploy/containers.md.
name: vipkv

x-vipkv: &vipkv
  image: vipkv:latest
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges"]
  environment:
    VIPKV_ENDPOINTS: node1:7400,node2:7400,node3:7400
    VIPKV_CREDENTIAL: "@/etc/vipkv/admin.credential"

x-node: &node
  <<: *vipkv
  restart: unless-stopped
  stop_grace_period: 20s
  healthcheck:
    test: [CMD, vipkv, node, probe, votez]
    interval: 2s
    timeout: 15s
    # A node with a new volume passes when the replicas of the old one are replaced.
    start_period: 5m
  depends_on:
    keyfile: {condition: service_completed_successfully}

services:
  keyfile:
    <<: *vipkv
    command: [keyfile, create, --if-missing, /etc/vipkv/keyfile]
    volumes: ["secrets:/etc/vipkv"]

  node1:
    <<: *node
    command:
      - start
      - --data=/var/lib/vipkv/store
      - --keyfile=/etc/vipkv/keyfile
      - --admin-credential-out=/etc/vipkv/admin.credential
      - --listen=0.0.0.0:7400
      - --listen-peer=0.0.0.0:7401
      - --listen-http=0.0.0.0:7402
      - --advertise=node1:7400
      - --advertise-peer=node1:7401
      - --advertise-http=node1:7402
      - --names=localhost,127.0.0.1
    ports: ["127.0.0.1:7400:7400", "127.0.0.1:7402:7402"]
    volumes: ["secrets:/etc/vipkv", "node1:/var/lib/vipkv"]

  node2:
    <<: *node
    command:
      - start
      - --data=/var/lib/vipkv/store
      - --keyfile=/etc/vipkv/keyfile
      - --admin-credential-out=/etc/vipkv/admin.credential
      - --listen=0.0.0.0:7400
      - --listen-peer=0.0.0.0:7401
      - --listen-http=0.0.0.0:7402
      - --advertise=node2:7400
      - --advertise-peer=node2:7401
      - --advertise-http=node2:7402
      - --names=localhost,127.0.0.1
    ports: ["127.0.0.1:7410:7400", "127.0.0.1:7412:7402"]
    volumes: ["secrets:/etc/vipkv", "node2:/var/lib/vipkv"]

  node3:
    <<: *node
    command:
      - start
      - --data=/var/lib/vipkv/store
      - --keyfile=/etc/vipkv/keyfile
      - --admin-credential-out=/etc/vipkv/admin.credential
      - --listen=0.0.0.0:7400
      - --listen-peer=0.0.0.0:7401
      - --listen-http=0.0.0.0:7402
      - --advertise=node3:7400
      - --advertise-peer=node3:7401
      - --advertise-http=node3:7402
      - --names=localhost,127.0.0.1
    ports: ["127.0.0.1:7420:7400", "127.0.0.1:7422:7402"]
    volumes: ["secrets:/etc/vipkv", "node3:/var/lib/vipkv"]

  # No node has --init, so one that has lost its volume joins the others, and makes no second cluster.
  form:
    <<: *vipkv
    command: [cluster, form, --stay, /node1/store, /node2/store, /node3/store]
    depends_on: [node1, node2, node3]
    volumes: ["secrets:/etc/vipkv", "node1:/node1", "node2:/node2", "node3:/node3"]

volumes:
  secrets:
  node1:
  node2:
  node3:
