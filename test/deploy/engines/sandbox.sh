# sandbox.sh ENGINE COMMAND...: the first process in the namespaces of scripts/deploy-sandbox.mjs. It hides the parts of the host
# that engines change, starts one, and runs the command.
set -euo pipefail
[ $$ = 1 ] || { echo 'run this with "npm test -- deploy", which provides private namespaces' >&2 && exit 1; }
engines=$(dirname "$0")
engine=$1
shift
export DEPLOY_LOGS=$DEPLOY_SCRATCH/logs
mkdir "$DEPLOY_LOGS"

# Starts a program in the background, out of the reach of Ctrl-C in a shell.
daemon() { setsid "$@" >"$DEPLOY_LOGS/$1.log" 2>&1 </dev/null & }

# Repeats a command until it succeeds.
await() {
  local deadline=$((SECONDS + 300))
  until "$@" >"$DEPLOY_LOGS/await.log" 2>&1; do
    ((SECONDS < deadline)) || { echo "timed out: $*" >&2 && return 1; }
    sleep 1
  done
}

# overlay DIRECTORY [LAYER]: sends changes to the scratch directory.
overlay() {
  local changes=$DEPLOY_SCRATCH/overlay$1
  mkdir -p "$changes/upper" "$changes/work"
  mount -t overlay overlay -o "lowerdir=${2:+$2:}$1,upperdir=$changes/upper,workdir=$changes/work" "$1"
}

# Until the engine runs, a failure is the machine's. Afterwards it is ours, and must not be skipped.
trap 'tail -n 15 "$DEPLOY_LOGS"/* >&2 || true; exit 77' EXIT
engine_has_started() { trap - EXIT; }

# The new /sys shows this network, and only the cgroups beneath ours.
umount --lazy /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
while read -r type target controllers; do
  mkdir -p "$target"
  mount -t "$type" -o "rw${controllers:+,$controllers}" "$type" "$target"
done <<<"$DEPLOY_HIERARCHIES"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  # With cgroup v2, only a cgroup without processes can give controllers to its children.
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
  sed 's/[^ ]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi

for settings in /proc/sys/{vm,kernel,fs}; do mount --bind -o ro "$settings" "$settings"; done
overlay /usr "$DEPLOY_PACKAGES/usr"
overlay /etc
overlay /opt
for directory in /var/lib /var/log; do
  mkdir -p "$DEPLOY_SCRATCH$directory"
  mount --bind "$DEPLOY_SCRATCH$directory" "$directory"
done
mount -t tmpfs tmpfs /run
mount --make-rshared /

rm -f /etc/hosts /etc/resolv.conf
hostname engines
echo '127.0.0.1 localhost engines' >/etc/hosts
touch /etc/resolv.conf
ip link set lo up
ip link add site type bridge
ip address add 10.213.0.1/24 dev site
ip link set site up
ip route add default dev site

# No client may reach the user's own engines, or a proxy.
unset "${!DOCKER_@}" "${!COMPOSE_@}" "${!HELM_@}" {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export DOCKER_CONFIG=/run/clients/docker KUBECONFIG=/etc/kubernetes/super-admin.conf KUBECACHEDIR=/run/clients/kubectl
export HELM_CACHE_HOME=/run/clients/helm HELM_CONFIG_HOME=/run/clients/helm

case $engine in
  docker)
    . "$engines/docker.sh"
    start_docker
    engine_has_started
    import_base_image
    import_compose_images
    if [ -n "${DEPLOY_USES_DIST-}" ]; then build_image; fi
    ;;
  kubernetes)
    . "$engines/docker.sh"
    . "$engines/kubernetes.sh"
    start_docker
    import_base_image
    start_kubernetes
    engine_has_started
    build_image
    load_image "$image"
    if [ -n "${DEPLOY_PREVIOUS-}" ]; then
      image_from_dist "$DEPLOY_PREVIOUS" raftmq:previous
      load_image raftmq:previous
    fi
    ;;
  systemd)
    mkdir -p /run/clients /etc/ssh
    ssh-keygen -q -t ed25519 -N '' -f /run/clients/key
    printf '%s\n' 'IdentityFile /run/clients/key' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null' 'LogLevel error' >/etc/ssh/ssh_config
    export ANSIBLE_HOME=/run/clients/ansible ANSIBLE_SSH_CONTROL_PATH_DIR=/run/clients/ssh LC_ALL=C.UTF-8
    # The playbook bundles the dependencies from npm's own cache, which the installation of this checkout has filled.
    export XDG_CACHE_HOME=$DEPLOY_SCRATCH/cache npm_config_offline=true
    bash "$engines/machine.sh" probe 254
    nsenter --all --target "$(cat /run/machines/probe)" systemctl poweroff --force --force 2>/dev/null || true
    engine_has_started
    ;;
esac

# For a second terminal: nsenter --all --wd --target PID bash --rcfile /run/environment
export -p >/run/environment
echo "$engine is running, and its logs are in $DEPLOY_LOGS" >&2
# Not the last command, so that this shell stays to reap orphans.
"$@" || exit
