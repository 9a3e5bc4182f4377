# Set these in the inventory, or with -e. "raftmq init" writes the other variables.

# What to install: a clone or an installation of RaftMQ, or a tarball of "npm run package". By default, the one with this role.
raftmq_package: "{{ raftmq_root }}"

# Installed on hosts that have no Node.js 26.10 or later. This machine downloads it, and the mirror may be a file:// URL.
raftmq_node_version: 26.15.1
raftmq_node_mirror: https://nodejs.org/dist

# For hosts without a package repository: a directory on this machine with .deb or .rpm files. A virtual IP needs haproxy,
# keepalived and their dependencies, and a host without Node.js needs libatomic.
raftmq_system_packages: ""

# Run a proxy on every host, for gRPC clients. Turning this off does not stop the proxies that are running.
raftmq_proxy: true

# Further servers for every host: [raftmq-console].
raftmq_extra_units: []

# Replace properties files even if they were changed on the host, as "raftmq config set" does for the settings of one node.
raftmq_overwrite: false

# Go on although a group is degraded, for a change that is the repair, such as renewed certificates after they have expired.
raftmq_allow_degraded: false

# How long a node may take to recover its log and catch up.
raftmq_ready_timeout_seconds: 600
