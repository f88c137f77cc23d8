#!/usr/bin/env bash
# Usage: secrets.sh BIN
#
# Takes a cluster through its life while a secret manager keeps the keys in memory, and then searches the disk for them.
# Each host gets its key in another way:
#
#   0      a read-only volume whose files are swapped all at once, as Kubernetes does it
#   1      a writable directory, as Vault's agent fills it
#   2      a link beside the configuration, which leads into a read-only volume
#   3, web a read-only volume, for a replica and a proxy
source "$(dirname "$(realpath "$0")")/common.sh"
bin=$(realpath "$1")
require ip curl
export TMPDIR=/var/tmp # /tmp may be in memory.
isolate "$bin"
PATH=$bin:$PATH
export HOME=$PWD TMPDIR=$PWD # The search then covers these too.
mount -t tmpfs tmpfs /dev/shm

key_of=(/run/keys/0/key.pem /run/manager/1/key.pem replica.pem /run/keys/3/key.pem)
pids=()

# on runs a command on a host.
on() { env -C "$1" PBFT_KEY="${key_of[$1]}" "${@:2}"; }

start() {
  for i in "$@"; do
    env -C "$i" PBFT_KEY="${key_of[i]}" pbftd >>"$i.log" 2>&1 &
    pids[i]=$!
  done
}

stop() {
  for i in "$@"; do
    kill "${pids[i]}"
    wait "${pids[i]}"
  done
}

# provide makes the manager present a key to a host, and a next key if there is one.
provide() {
  local dir=/run/manager/$1 version
  version=$(mktemp -d "$dir/..XXXX")
  install -m 440 "$2" "$version/key.pem"
  [ -z "${3:-}" ] || install -m 440 "$3" "$version/key.pem.next"
  cat "${@:2}" >>/run/all-keys

  ln -s "${version##*/}" "$dir/..new"
  mv -T "$dir/..new" "$dir/..data"
  rm -f "$dir/key.pem.next"
  for file in "$version"/*; do
    ln -sf "..data/${file##*/}" "$dir"
  done
}

found() {
  mkdir -p /run/{keys,founding} /run/manager/{0,1,2,3,web} 0 1 2 3
  mount --bind -o ro /run/manager /run/keys
  for i in 0 1 2 3; do
    pbftd describe "127.0.0.1:3000$i" --dir "/run/founding/$i" >"$i.txt" 2>>setup.log
    provide "$i" "/run/founding/$i/replica.pem"
  done
  ln -s /run/keys/2/key.pem 2/replica.pem

  pbftd assemble {0,1,2,3}.txt --dir /run/founding/0 --set state_machine=kv --set admin_quorum=1 \
    --set own_spaces=off >>setup.log 2>&1
  for dir in . 0 1 2 3; do
    cp /run/founding/0/{pbft.yaml,cluster.crt} "$dir"
  done
  export PBFT_KEY=/run/founding/0/admin.pem

  # A replica must be able to found the cluster although it cannot write beside its configuration or its key.
  mount --bind -o ro 1 1
  mkdir disk1
  PBFT_DATA_DIR=$PWD/disk1/data start 1
  start 0 2 3
  pbft found --timeout 2m &>>setup.log
  healthy
  stop 1
  umount 1
  mv disk1/data 1/
  start 1

  pbft put colour green >/dev/null
  echo "ok: a cluster is founded with its keys in memory"
}

# change_key follows the remedy that rekey prints.
change_key() {
  local i=$1 refusal create public next waiting
  refusal=$(! on "$i" pbft member rekey 2>&1)
  [[ $refusal =~ \"([^\"]*pbftd\ key[^\"]*)\" ]] || fail "$refusal"
  create=${BASH_REMATCH[1]}
  public=$(bash -c "$create" 2>>setup.log)
  next=$(echo /dev/shm/*/next.pem)

  provide "$i" "/run/founding/$i/replica.pem" "$next"
  [ "$i" != 2 ] || ln -s /run/keys/2/key.pem.next 2/replica.pem.next
  on "$i" pbft member rekey >rekey.log 2>&1 &
  waiting=$!
  eventually grep -q 'waiting for the change' rekey.log
  pbft member key "$i" "$public" >>setup.log 2>&1
  wait "$waiting"
  grep -q 'have your secret manager provide it' rekey.log
  grep -qF "$public" "$i/pbft.yaml"

  # The replica restarts both before and after the manager has dropped the old key.
  stop "$i"
  start "$i"
  healthy
  provide "$i" "$next"
  rm -rf 2/replica.pem.next "${next%/*}"
  stop "$i"
  start "$i"
  healthy

  pbft member list --write >>setup.log 2>&1
  for host in 0 1 2 3; do
    on "$host" pbft member list --write >>setup.log 2>&1
  done
  echo "ok: host $i changes its key"
}

change_proxy_key() {
  local proxy write=(curl -fsS -H 'Idempotency-Key: first' -d '{"data":"put size 4"}' 127.0.0.1:8080/request)
  pbft grant web --key-file /run/old/web.pem >>setup.log 2>&1
  provide web /run/old/web.pem
  pbft --key /run/keys/web/key.pem serve --allow-anonymous --listen 127.0.0.1:8080 >proxy.log 2>&1 &
  proxy=$!
  eventually "${write[@]}"

  ln -s /run/keys/web/key.pem web.pem
  prints 'would be on a disk' pbft key web.pem.next
  prints 'have your secret manager provide it' pbft key /run/keys/web/key.pem.next

  pbft key /run/new/web.pem >next-key.txt 2>>setup.log
  provide web /run/old/web.pem /run/new/web.pem
  pbft grant web "$(cat next-key.txt)" --update >>setup.log 2>&1
  eventually grep -q 'moved to its next key' proxy.log
  provide web /run/new/web.pem
  eventually prints '"repeated":true' "${write[@]}"

  kill "$proxy"
  wait "$proxy"
  echo "ok: a proxy changes its key"
}

# finish completes a recovery for which all hosts have voted.
finish() {
  for i in 0 1 2 3; do
    on "$i" pbftd recover finish "$PWD"/*.vote -i "$i" >>setup.log 2>&1
  done
  cp 0/pbft.yaml .
  start 0 1 2 3
  healthy
  prints green pbft get colour
}

rejoin() {
  stop 3
  rm -r 3/data
  start 3
  healthy
  echo "ok: a replica rejoins after losing its disk"
}

seal() {
  stop 0 1 2 3

  # Of the places for the record of votes, only the key's directory is writable, and that does not count.
  mount --bind 1/data 1/data
  mount --rbind 1 1
  mount -o remount,bind,ro 1
  mkdir 1/data/recovering
  mount --bind 1/data/1 1/data/1
  mount --bind 1/data/recovering 1/data/recovering
  mount -o remount,bind,ro 1/data
  prints "cannot record this host's vote on a disk" on 1 pbftd recover seal
  install -D 1/pbft.yaml writable/pbft.yaml
  on 1 pbftd recover seal -c "$PWD/writable/pbft.yaml" >1.vote 2>>setup.log
  umount -R 1
  umount 1/data

  for i in 0 1 2 3; do
    on "$i" pbftd recover seal >"$i.vote" 2>>setup.log
  done
  finish
  echo "ok: a seal works, and a directory in memory does not count as its record"
}

seal_with_losses() {
  local change rollback
  stop 0 1 2 3
  rm -r {1,2,3}/data
  rollback=--rollback=$(date -u +%FT%TZ)
  change=--replica-key=3=$(pbftd key /run/new/replica.pem 2>>setup.log)
  provide 3 /run/new/replica.pem

  cp -a 0/data/0 copy
  on 0 pbftd recover seal "$change" "$rollback" >0.vote 2>>setup.log
  for i in 1 2; do
    on "$i" pbftd recover seal "$PWD/copy" "$change" "$rollback" --accept-loss >"$i.vote" 2>>setup.log
  done
  on 3 pbftd recover seal "$PWD/copy" "$change" "$rollback" -i 3 >3.vote 2>>setup.log
  finish
  echo "ok: a seal works with a survivor's copy and a new key"
}

restore() {
  local id
  pbft backup state.pbft >>setup.log 2>&1
  stop 0 1 2 3
  on 0 pbftd recover restore "$PWD/state.pbft" >0.vote 2>restore.log
  id=$(grep -m1 -oP -- '--id \K\w+' restore.log)
  for i in 1 2 3; do
    on "$i" pbftd recover restore "$PWD/state.pbft" --id "$id" >"$i.vote" 2>>setup.log
  done
  finish
  echo "ok: a backup is restored"
}

# search looks for each key as text and as bytes, in all that the commands have written.
search() {
  local line seed
  stop 0 1 2 3
  cp /run/new/replica.pem decoy # This shows that the search can find something.
  grep -A1 'BEGIN PRIVATE KEY' /run/all-keys | grep ^MC4 | sort -u >/run/lines
  base64 -d <<<"$(head -n1 /run/lines)" >decoy.der

  while read -r line; do
    seed=$(base64 -d <<<"$line" | tail -c 32 | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')
    echo "${seed//\\x00/\\x01}"
  done </run/lines >/run/seeds
  find . -type f -print0 | while IFS= read -rd '' file; do
    if tr '\0' '\1' <"$file" | LC_ALL=C grep -zcP "PRIVATE KEY|$(paste -sd'|' /run/seeds)" >/dev/null; then
      echo "$file"
    fi
  done | sort >/run/found
  [ "$(xargs </run/found)" = './decoy ./decoy.der' ] || fail "the files with a key are $(xargs </run/found)"

  [ -z "$(find /run/manager -name 'voted-*' -o -name 'founded-*')" ] || fail "a record lies in memory"
  echo "ok: no key is on the disk, and no record in memory"
}

found
change_key 0
change_key 1
change_key 2
change_proxy_key
rejoin
seal
seal_with_losses
restore
search
