#!/usr/bin/env bash
# Usage: podman.sh DIST
#
# Builds the image from the release in DIST, and runs five replicas with the policy that docs/install.md recommends.
checks=$(dirname "$(realpath "$0")")
source "$checks/common.sh"
dist=$(realpath "$1")

require podman buildah crun ip curl openssl
isolate "$dist"

store=(--root "$PWD/store" --runroot /run/store --storage-driver vfs)
podman() { command podman "${store[@]}" --runtime crun --cgroup-manager cgroupfs --events-backend none "$@"; }

# These options let podman work inside another container.
nested=(--pull never --cgroups disabled --network host --log-driver k8s-file)
nested+=(--ulimit nofile=4096:4096 --ulimit nproc=4096:4096)

for dir in /dev/shm /var/lib /sys/fs/cgroup; do
  mount -t tmpfs tmpfs "$dir"
done
mount -t cgroup2 cgroup2 /sys/fs/cgroup || skip "podman needs version 2 of cgroups"
arch=$(podman info --format '{{.Host.Arch}}' 2>podman.log) || skip "podman does not work here: $(cat podman.log)"
PATH=$dist/linux_$arch:$PATH

# The probe does not use the image, so that a broken image cannot pass for an unsuitable machine.
install -D "$dist/linux_$arch/pbft" probe/pbft
podman run --rm "${nested[@]}" --rootfs "$PWD/probe" /pbft --version &>podman.log ||
  skip "podman cannot run containers here: $(cat podman.log)"

# No public authority would certify a server of this check, so one more is added to the release's root certificates.
roots=linux_$arch/ca-certificates.crt
[ "$(grep -c BEGIN "$dist/$roots")" -gt 100 ] || fail "the release lacks the usual root certificates"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=replies \
  -addext subjectAltName=IP:127.0.0.1 -keyout replies.key -out replies.crt 2>/dev/null
mkdir context
cp -r "$dist/linux_$arch" context
cat replies.crt >>"context/$roots"
buildah "${store[@]}" bud --isolation chroot -f "$checks/../Dockerfile" -t pbft context &>build.log

create() {
  for i in 0 1 2 3 4; do
    install -D -m 644 pbft.yaml "$i/pbft.yaml"
    install -m 640 -g 65532 "replica-$i.pem" "$i/replica.pem"
    podman run -d --name "pbft$i" "${nested[@]}" --log-opt "path=$ISOLATED/$i.log" --read-only --stop-timeout 30 \
      --restart always -v "$PWD/$i:/etc/pbft:ro" -v "data$i:/var/lib/pbft" pbft --hold >/dev/null
  done
}

# reboot does what podman-restart.service does around a reboot.
reboot() {
  podman stop --all >/dev/null
  podman start --all --filter restart-policy=always >/dev/null
}

# idles checks that a replica has ended for the given reason, and that podman has not restarted it.
idles() {
  eventually prints "$2.*--hold keeps" podman logs "$1"
  prints '^running 0$' podman inspect --format '{{.State.Status}} {{.RestartCount}}' "$1"
}

pbftd init cluster --app kv --hosts "$(seq -s, -f 127.0.0.1:%.0f 30000 30004)" >/dev/null
cd cluster
sed -i /^data_dir/d pbft.yaml
echo 'data_dir: /home/founder/cluster/data' >>pbft.yaml

create
pbft found --timeout 2m &>../found.log
healthy
pbft submit 'put colour green' >/dev/null
podman rm --all --force >/dev/null

create
healthy
prints '^green$' pbft get colour
echo "ok: the data is in the volumes, even if data_dir belongs to another machine"

mkdir proxy
pbft grant web "$(pbft key web.pem 2>/dev/null)" &>../grant.log
install -m 644 pbft.yaml proxy
echo 'allow_reply_hosts: [127.0.0.1]' >>proxy/pbft.yaml
install -m 640 -g 65532 web.pem proxy
podman run -d --name proxy "${nested[@]}" --log-opt "path=$ISOLATED/proxy.log" -v "$PWD/proxy:/etc/pbft:ro" \
  --entrypoint pbft pbft --key /etc/pbft/web.pem serve --allow-anonymous >/dev/null
sleep infinity | openssl s_server -quiet -accept 127.0.0.1:8443 -cert ../replies.crt -key ../replies.key &>../replies.log &

# A reply is posted only once, and the listener may not be up yet, so each attempt is a new request.
replies() {
  curl -fsS -d '{"id":[1,'"$SECONDS"'],"client_url":"https://127.0.0.1:8443/reply","data":"get colour"}' \
    http://127.0.0.1:8080/request && sleep 1 && grep -q green ../replies.log
}
eventually replies
podman rm --force proxy >/dev/null
echo "ok: a reply reaches an https:// URL"

pbft member remove 4 &>../remove.log
idles pbft4 'was removed'
reboot
healthy
prints '^green$' pbft get colour
idles pbft4 '--hold keeps.*was removed'
echo "ok: the replicas come back with their host, and a removed one stays idle"

volume=$(podman volume inspect --format '{{.Mountpoint}}' data3)
mv "$volume/data" "$volume/away"
idles pbft3 'replica failed'
podman stop pbft3 >/dev/null
prints '^1$' podman inspect --format '{{.State.ExitCode}}' pbft3
echo "ok: a halted replica stays idle, and keeps its exit code"

kill -KILL "$(podman inspect --format '{{.State.Pid}}' pbft2)"
eventually prints '^running 1$' podman inspect --format '{{.State.Status}} {{.RestartCount}}' pbft2
eventually pbft submit 'put colour blue'
echo "ok: a killed replica is restarted"

podman rm --all --force >/dev/null
podman volume rm --all >/dev/null
create
eventually prints 'waits to join its cluster' podman logs pbft0
! pbft found &>../found.log || fail "the cluster was founded again"
prints 'shows that the cluster has run' cat ../found.log
echo "ok: replicas that have lost their volumes do not found the cluster again"
