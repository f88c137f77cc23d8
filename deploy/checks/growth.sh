#!/usr/bin/env bash
# Usage: growth.sh PROGRAMS new|changed
#
# Follows "From one machine to several" in docs/members.md, with the commands that the page prints. Each host is a
# network namespace with a directory. PROGRAMS is the directory that holds pbft and pbftd.
checks=$(dirname "$(realpath "$0")")
source "$checks/common.sh"
programs=$(realpath "$1")

require ip curl
isolate "$programs" "$2"
PATH=$programs:$PATH
hosts=({a,b,c,d,e}.example)

connect_hosts() {
  local i
  ip link add switch up type bridge || skip "this kernel has no bridges"
  ip address add 192.0.2.1/24 dev switch
  echo '127.0.0.1 localhost' >hosts

  for i in "${!hosts[@]}"; do
    ip netns add "${hosts[i]}"
    ip link add "port$i" up master switch type veth peer name eth0 netns "${hosts[i]}" || skip "this kernel has no veth"
    ip -n "${hosts[i]}" address add "192.0.2.1$i/24" dev eth0
    ip -n "${hosts[i]}" link set eth0 up
    ip -n "${hosts[i]}" link set lo up
    echo "192.0.2.1$i ${hosts[i]}" >>hosts
  done
  mount --bind hosts /etc/hosts
}

# ssh stands in for the real one.
ssh() {
  mkdir -p "$homes/$1"
  ip netns exec "$1" env -C "$homes/$1" bash -ec "${*:2}"
}

# commands prints the commands of one step of the procedure.
commands() {
  awk -v step="$1." '
    /^#/ { section = ($0 == "## From one machine to several") }
    /^[0-9]+\. / { current = $1 }
    /```/ { code = /```sh/; next }
    section && code && current == step
  ' "$checks/../../docs/members.md" | grep . || echo "fail step $1 has no commands"
}

follow() { eval "$(commands "$1")" &>>"$homes.log"; }

# grow takes a cluster through the procedure. It is "changed" if it has recorded its addresses, and otherwise "new".
grow() {
  local i single
  homes=$ISOLATED/$1
  pbftd etcd "$homes/store" &>"$homes-single.log" &
  single=$!
  eventually curl -fsS -d '{"key":"YQ==","value":"Yg=="}' 127.0.0.1:2379/v3/kv/put
  cd "$homes/store"
  [ "$1" = new ] || pbft member set max_clients=20000 &>>"$homes.log"
  healthy
  prints 'warning: .*loopback' pbft member add e.example:30000 "$(pbftd key ../new.pem 2>/dev/null)" --dry-run

  follow 1
  kill "$single"
  wait "$single"

  for i in 0 1 2 3; do
    sed -i "0,/localhost/s//${hosts[i]}/" pbft.yaml
  done
  sed -i /^data_dir/d pbft.yaml

  follow 3
  for i in 0 1 2 3; do
    ssh "${hosts[i]}" "$(commands 4)" &>"$homes-$i.log" &
  done
  follow 5
  [[ $(pbft member list) != *localhost* ]]
  curl -fsS -o /dev/null --cacert cluster.crt https://d.example:30003/healthz
  prints 'From one machine to several' timeout 60 pbftd etcd .

  follow 6 &
  eventually prints '"value": ?"Yg=="' curl -fsS -d '{"key":"YQ=="}' 127.0.0.1:2379/v3/kv/range
  curl -fsS -o /dev/null -d '{"key":"YQ==","value":"Yw=="}' 127.0.0.1:2379/v3/kv/put

  # A newcomer knows only the addresses that the cluster has recorded.
  pbft member add e.example:30000 "$(ssh e.example pbftd key replica.pem 2>/dev/null)" &>>"$homes.log"
  pbft member list --file >"$homes/e.example/pbft.yaml"
  ssh e.example pbftd &>"$homes-4.log" &
  prints 'all 5 replicas are working' pbft status --wait --timeout 2m
  echo "ok: a $1 cluster keeps its data on four hosts, and accepts a fifth"
}

connect_hosts
grow "$2"
