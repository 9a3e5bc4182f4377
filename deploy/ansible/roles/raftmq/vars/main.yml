raftmq_root: "{{ (role_path + '/../../../..') | realpath }}"
raftmq_source: "{{ raftmq_directory | default(inventory_dir) }}"
raftmq_host_dir: "{{ raftmq_source }}/hosts/{{ inventory_hostname }}"
raftmq_cache: "{{ lookup('env', 'XDG_CACHE_HOME') or lookup('env', 'HOME') + '/.cache' }}/raftmq"
# The CLI on this machine, as the administrator.
raftmq_cli: ". {{ (raftmq_source + '/admin/env.sh') | quote }} && node {{ (raftmq_root + '/bin/raftmq.js') | quote }}"
raftmq_scheme: "{{ 'https' if raftmq_tls else 'http' }}"
raftmq_probe: "{{ ansible_facts.python.executable }} -I /opt/raftmq/probe.py"
raftmq_cpu: "{{ {'x86_64': 'x64', 'aarch64': 'arm64'}.get(ansible_facts.architecture, '') }}"
raftmq_node_archive: node-v{{ raftmq_node_version }}-linux-{{ raftmq_cpu }}
raftmq_release: /opt/raftmq/releases/{{ raftmq_bundle | basename | replace('.tar.gz', '') }}
# The checksum of each file and unit as this role last applied it.
raftmq_applied_path: /opt/raftmq/applied.json
# A version is the checksum of the files of all hosts. The directory lists those that it has deployed, and each host has the last.
raftmq_history_path: "{{ raftmq_source }}/admin/deployed-versions"
raftmq_version_path: /opt/raftmq/deployed-version
raftmq_history: "{{ lookup('file', raftmq_history_path).split() if raftmq_history_path is file else [] }}"
# The brokers can write to their own configuration directory, so what runs as root is configured elsewhere.
raftmq_balancer_dir: /etc/raftmq-balancer
raftmq_certificate_pattern: \.(pem|key)$
# The host and the port.
raftmq_address_pattern: ^\[?(.*?)\]?:(\d+)$
# Jinja's escapes differ between expressions and statements, and between versions of Ansible.
raftmq_backslash: \
raftmq_newline: "\n"

# As for a group, the port on the virtual IP is 6 higher than the servers' own, and that of the balancer's status 2 higher.
raftmq_grpc: { port: 8081, virtual_port: 8087, status_port: 8083, ready_port: 5559 }
raftmq_has_proxy: "{{ raftmq_proxy | bool or 'raftmq-proxy' in raftmq_extra_units }}"
# The instances of raftmq-haproxy@.
raftmq_balancers: "{{ raftmq_groups | map(attribute='name') | list + (['proxy'] if raftmq_has_proxy else []) }}"
raftmq_any_address: "{{ '::' if raftmq_virtual_ips | selectattr('address', 'search', ':') | list else '' }}"
# The virtual IPs that some host still has from an earlier configuration.
raftmq_previous_ips: "{{ raftmq_router_ids | reject('eq', raftmq_virtual_ip | default('')) | list }}"

# The servers of this host. "key" is the name of a server's files, and "ready_port" that of its readiness probe.
raftmq_units: >-
  {%- set units = [] -%}
  {%- if inventory_hostname in raftmq_name_servers -%}
    {%- set _ = units.append({'name': 'raftmq-namesrv', 'key': 'namesrv', 'port': 9876}) -%}
  {%- endif -%}
  {%- for group in raftmq_groups -%}
    {%- for member in group.members if member.host == inventory_hostname -%}
      {%- set _ = units.append({'name': 'raftmq-broker@' + group.name, 'key': group.name, 'port': group.port,
        'ready_port': group.metrics_port, 'group': group, 'member': member}) -%}
    {%- endfor -%}
  {%- endfor -%}
  {%- if raftmq_has_proxy -%}
    {%- set _ = units.append({'name': 'raftmq-proxy', 'key': 'proxy', 'port': raftmq_grpc.port, 'ready_port': raftmq_grpc.ready_port}) -%}
  {%- endif -%}
  {%- for name in raftmq_extra_units if name != 'raftmq-proxy' -%}
    {%- set _ = units.append({'name': name, 'key': name[7:], 'port': {'raftmq-console': 8090}[name]}) -%}
  {%- endfor -%}
  {{ units }}

# What remains to be done on this host. These follow raftmq_applied, which each step updates.
raftmq_changed_files: >-
  {%- set names = [] -%}
  {%- for name, checksum in raftmq_checksums.items() if raftmq_applied.get(name) != checksum -%}
    {%- set _ = names.append(name) -%}
  {%- endfor -%}
  {{ names }}
raftmq_stale_units: >-
  {%- set units = [] -%}
  {%- for unit in raftmq_units if raftmq_applied.get(unit.name) != raftmq_fingerprints[unit.name] -%}
    {%- set _ = units.append(unit) -%}
  {%- endfor -%}
  {{ units }}
