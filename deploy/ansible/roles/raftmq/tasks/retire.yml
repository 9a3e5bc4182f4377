- name: Stop and disable {{ raftmq_retired_units }}
  ansible.builtin.shell: |
    set -ef
    # A replaced machine may have joined another cluster since.
    version=$(cat {{ raftmq_version_path }} 2>/dev/null || true)
    [ -z "$version" ] || echo {{ raftmq_history | join(' ') | quote }} | grep -qwF "$version" || exit 0
    for unit in $(systemctl list-units --all --plain --no-legend {{ raftmq_retired_units }} | cut -d' ' -f1); do
      systemctl disable --now "$unit" && echo "$unit"
    done
  register: raftmq_retirement
  changed_when: raftmq_retirement.stdout | default('') != ''
