# Creates the given cgroups, and moves this shell into them.
enter_cgroups() {
  local cgroup file
  for cgroup in "$@"; do
    mkdir -p "$cgroup" || return
    # With cgroup v1, a new cpuset is empty, and a new cpu cgroup weighs only as much as one process beside it.
    if [ -e "$cgroup/tasks" ]; then
      for file in cpuset.cpus cpuset.mems; do
        if [ -e "$cgroup/$file" ]; then cat "$cgroup/../$file" >"$cgroup/$file"; fi
      done
      if [ -e "$cgroup/cpu.shares" ]; then echo 4096 >"$cgroup/cpu.shares"; fi
    fi
    echo $$ >"$cgroup/cgroup.procs" || return
  done
}
