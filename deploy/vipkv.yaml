# Configuration of a node, the same on all machines. Keys are the flags of vipkv start; an unknown key is an error.
data: /var/lib/vipkv/store
keyfile: /etc/vipkv/keyfile
listen: 0.0.0.0:7400
listen-peer: 0.0.0.0:7401
listen-http: 127.0.0.1:7402
# listen-api: 127.0.0.1:7403 # HTTP/JSON; off by default
# cors-origin: ["https://app.example.com"] # web pages that may call it
# Others reach a node under its machine's name. Where that name does not resolve, say so on each machine:
#   advertise: 192.0.2.1:7400
#   advertise-peer: 192.0.2.1:7401
# Where a node joins when `vipkv node join` names no addresses.
join:
  - node1.example.net:7401
  - node2.example.net:7401
  - node3.example.net:7401
log-level: info
# A value here overrides `vipkv config set` on this node, so keep it to what depends on the machine.
set:
  cache-bytes: "1073741824"
