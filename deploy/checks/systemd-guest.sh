#!/usr/bin/env bash
# Runs at each boot of the machine that systemd.sh creates. The package's service is replica 0, and the units peer@N
# stand in for the other hosts.
source /share/common.sh || exit
trap '[ $? = 0 ] || journalctl -b -n 25 -u pbftd -u "pbft-proxy@*"' EXIT

peers=(peer@{1,2,3,4})
services=(pbftd pbft-proxy@etcd pbft-proxy@json)

# None of these three outlasts a reboot.
add_disk() { mount --bind /disk /srv/pbft; }
add_names() { for i in 0 1 2 3 4; do echo "192.0.2.1$i host$i.example"; done >/run/hosts; }
add_addresses() { for i in 0 1 2 3 4; do ip address add "192.0.2.1$i/32" dev lo; done; }

serves() {
  healthy
  eventually curl -fsS 192.0.2.10:2381/readyz
  eventually curl -fsS 192.0.2.10:8081/readyz
}

# call_etcd logs in with the password that the proxy has generated, and posts a body to a path.
call_etcd() {
  local token
  token=$(printf '{"name":"app","password":"%s"}' "$(cat /var/lib/pbft-proxy-etcd/proxy.secret)" |
    curl -fsS -d @- 127.0.0.1:2379/v3/auth/authenticate | sed -E 's/.*"token": ?"([^"]*)".*/\1/')
  echo "Authorization: $token" | curl -fsS -H @- -d "$2" "127.0.0.1:2379$1"
}

has_the_write() {
  eventually prints '"value": ?"Yg=="' call_etcd /v3/kv/range '{"key":"YQ=="}'
}

# stays_down checks that the replica ends with the given exit code, and that systemd has scheduled no restart.
stays_down() {
  eventually prints '^(dead|failed)$' systemctl show -P SubState pbftd
  prints "^$1\$" systemctl show -P ExecMainStatus pbftd
  prints '^0$' systemctl show -P NRestarts pbftd
}

install_replicas() {
  apt-get install -y /share/pbft.deb
  ln -sf /run/hosts /etc/hosts
  add_names
  add_addresses

  # This is the worst case for a late disk: systemd does not know of it, and the replica may write to its mount point.
  install -d -m 700 -o pbft /srv/pbft /disk
  add_disk
  echo PBFT_DATA_DIR=/srv/pbft/data >>/etc/default/pbftd
  mkdir /etc/systemd/system/pbftd.service.d
  printf '[Service]\nReadWritePaths=/srv/pbft\n' >/etc/systemd/system/pbftd.service.d/disk.conf

  pbftd init . --app etcd --hosts "$(seq -s, -f host%.0f.example 0 4)"
  install -m 644 pbft.yaml cluster.crt /etc/pbft/
  install -m 640 -g pbft replica-0.pem /etc/pbft/replica.pem
  for i in 1 2 3 4; do
    install -D -m 600 -t "$i" pbft.yaml "replica-$i.pem"
  done
  printf '%s\n' '[Service]' "WorkingDirectory=$PWD/%i" ExecStart=pbftd '[Install]' WantedBy=multi-user.target \
    >/etc/systemd/system/peer@.service

  systemctl enable --now pbftd "${peers[@]}"
  pbft found --timeout 2m
  healthy
  ls /var/lib/pbft-host/pbft/founded-*
}

install_proxies() {
  pbft grant proxy --key-file proxy.pem --rights submit
  install -m 640 -g pbft-proxy proxy.pem /etc/pbft/
  sed -i 's/127.0.0.1:2381/192.0.2.10:2381/; s/127.0.0.1:8081/host0.example:8081/' /etc/default/pbft-proxy-*
  systemctl enable --now "${services[@]}"
  serves

  call_etcd /v3/kv/put '{"key":"YQ==","value":"Yg=="}' >/dev/null
  prints 'user name is empty' curl -sS -d '{"key":"YQ=="}' 127.0.0.1:2379/v3/kv/range
  prints 'requires a user' curl -sS 127.0.0.1:8080/
  echo "ok: the replica and both proxies serve"
}

kill_and_upgrade() {
  local pid
  systemctl kill -s KILL pbftd
  eventually prints '^1$' systemctl show -P NRestarts pbftd
  healthy

  pid=$(systemctl show -P MainPID pbftd)
  dpkg -i /share/pbft.deb
  prints "^$pid\$" systemctl show -P MainPID pbftd
  echo "ok: a kill restarts the replica, and an upgrade does not"
}

come_back() {
  local service
  eventually prints 'is not mounted' journalctl -b -u pbftd
  prints '^$' ls /srv/pbft
  add_disk

  for service in peer@1 pbft-proxy@{etcd,json}; do
    eventually prints 'waiting to start' journalctl -b -u "$service"
  done
  add_names
  sleep 6 # Go caches the names for five seconds, after which only the addresses are missing.
  add_addresses

  serves
  has_the_write
  for service in "${services[@]}"; do
    prints '^0$' systemctl show -P NRestarts "$service"
  done
  prints '^epoch 0' pbft member list # A rejoin would have begun a new epoch.
  if curl -ks https://127.0.0.1:30000/healthz; then
    fail "the replica listens on every address"
  fi
  echo "ok: after a reboot, all wait for a late disk, name and address"
}

recover() {
  local dir hosts=(/etc/pbft 2 3)

  # Only in a cluster that has been changed does a replica that misses the recovery keep running.
  pbft member set max_clients=20000
  healthy
  systemctl stop "${services[@]}" "${peers[@]}"
  rm -r /srv/pbft/data {2,3,4}/data
  systemctl start pbftd "${peers[@]}"
  eventually prints 'recover seal' env -C 4 pbft --key replica-4.pem status

  # Replica 1 is the survivor, and replica 4 misses the recovery.
  systemctl stop pbftd peer@{1,2,3}
  local rollback
  rollback=--rollback=$(date -u +%FT%TZ)
  env -C 1 pbftd recover seal "$rollback" >1.vote
  cp -a 1/data/1 copy
  for dir in "${hosts[@]}"; do
    env -C "$dir" pbftd recover seal "$PWD/copy" --borrowed "$rollback" >"${dir##*/}.vote"
  done
  for dir in 1 "${hosts[@]}"; do
    env -C "$dir" pbftd recover finish "$PWD"/*.vote
  done
  [ ! -e /etc/pbft/data ]
  prints 'systemctl start pbftd' timeout 60 env -C /etc/pbft pbftd

  cp 1/pbft.yaml .
  systemctl start "${services[@]}" "${peers[@]}"
  has_the_write
  echo "ok: a recovery needs no flags"

  eventually prints 'replica 4 .* has missed the recovery' pbft status
  [[ $(pbft status 2>&1) != *'recover seal'* ]]
  systemctl stop peer@4
  env -C 4 pbftd recover finish --fetch "$PWD"/*.vote
  systemctl start peer@4
  serves
  echo "ok: the status diagnoses a missed recovery"
}

# encrypt_key moves a service's plain key into systemd's care, as docs/keys.md describes.
encrypt_key() {
  install -d -m 700 "/etc/pbft/${1%@}.keys"
  systemd-creds encrypt --name= "$2" "/etc/pbft/${1%@}.keys/key.pem" && shred -u "$2"
  install -D -m 644 -t "/etc/systemd/system/$1.service.d" /usr/share/pbft/encrypted-key.conf
  systemctl daemon-reload
}

use_encrypted_keys() {
  local public key=/run/credentials/pbftd.service/secret_key.pem
  encrypt_key pbftd /etc/pbft/replica.pem
  encrypt_key pbft-proxy@ /etc/pbft/proxy.pem
  systemctl restart "${services[@]}"
  serves

  prints 'must come from your secret manager' env -C /etc/pbft pbft --key "$key" member rekey
  public=$(pbftd key /run/next.pem)
  systemd-creds encrypt --name= /run/next.pem /etc/pbft/pbftd.keys/key.pem.next && rm /run/next.pem
  systemctl restart pbftd
  healthy
  pbft member key 0 "$public" --write
  prints 'now uses its new key' env -C /etc/pbft pbft --key "$key" member rekey
  mv /etc/pbft/pbftd.keys/key.pem{.next,}
  systemctl restart pbftd
  serves

  systemctl stop pbftd
  (umask 077 && systemd-creds decrypt --name= /etc/pbft/pbftd.keys/key.pem /run/replica.pem)
  env -C /etc/pbft pbftd recover seal --key /run/replica.pem >/dev/null
  rm -r /run/replica.pem /srv/pbft/data/recovering
  systemctl start pbftd
  healthy

  if grep -rl 'PRIVATE KEY' /etc/pbft /var/lib/pbft{,-host} /srv/pbft; then
    fail "a plain key is on the disk"
  fi
  echo "ok: with encrypted keys, the services start, and the replica changes its key and votes"
}

halt_and_remove() {
  mv /srv/pbft/data /srv/pbft/away
  stays_down 1
  mv -T /srv/pbft/away /srv/pbft/data
  systemctl start pbftd
  healthy

  pbft member remove 0
  stays_down 0
  systemctl start pbftd
  stays_down 1
  echo "ok: a halted or removed replica is not restarted"
}

purge() {
  apt-get purge -y pbft
  if systemctl is-active "${services[@]}"; then
    fail "a service has outlived the package"
  fi
  ls /etc/pbft/pbftd.keys/key.pem /srv/pbft/data/0
  echo "ok: a purge keeps the key and the data"
}

mkdir -p /root/cluster
cd /root/cluster || exit
if [ ! -e pbft.yaml ]; then
  install_replicas
  install_proxies
  kill_and_upgrade
  systemctl reboot
else
  come_back
  recover
  use_encrypted_keys
  halt_and_remove
  purge
  touch /share/passed
  systemctl poweroff
fi
