#!/bin/sh
# Runs the command behind mqnamesrv, mqbroker, mqproxy or mqadmin. It replaces this shell, so it receives signals directly.
set -e
home=$(CDPATH='' cd -- "$(dirname "$0")/.." && pwd -P)
command=$1
script=mq${command#mq}
shift

# The image has a link for each RocketMQ version, so /home/rocketmq/rocketmq-*/bin/mqadmin also becomes arguments.
while [ $# -gt 0 ] && [ "$1" -ef "$home/bin/$script" ]; do shift; done

if ! command -v node >/dev/null; then
  echo "$script: node was not found: install Node.js 26" >&2
  exit 1
fi
node "$home/bin/node-version.cjs"

export ROCKETMQ_HOME="${ROCKETMQ_HOME:-$home}"
# In the image, a file that is mounted into an unknown version of RocketMQ gets a directory of its own.
for other in ${RAFTMQ_IMAGE_HOMES:+/home/rocketmq/rocketmq-*/conf}; do
  if [ -d "$other" ] && ! [ "$other" -ef "$ROCKETMQ_HOME/conf" ] && [ "$command" != mqadmin ]; then
    echo "$script: default files are read from $ROCKETMQ_HOME/conf, not from $other; set ROCKETMQ_HOME to change that" >&2
  fi
done
# The store keeps half of libuv's threads for writes to the log.
export UV_THREADPOOL_SIZE="${UV_THREADPOOL_SIZE:-8}"
# In the image, set-ups that run as root mount their volume in that user's home.
log_home=$HOME
if [ -n "${RAFTMQ_IMAGE_HOMES-}" ] && [ -w /root/logs ]; then log_home=/root; fi
# An empty value turns the log files off.
export RAFTMQ_LOG_DIR="${RAFTMQ_LOG_DIR-$log_home/logs/rocketmqlogs}"

# A tutorial's next command is `tail -f`, which needs the file at once.
if [ -n "$RAFTMQ_LOG_DIR" ] && [ "$command" != mqadmin ]; then
  case " $* " in
    *" --enable-proxy "*) logs='broker proxy' ;;
    *) logs=$command ;;
  esac
  for log in $logs; do
    (umask 077 && mkdir -p "$RAFTMQ_LOG_DIR" && : >>"$RAFTMQ_LOG_DIR/$log.log") ||
      echo "$script: cannot write $RAFTMQ_LOG_DIR/$log.log; logging to standard error only" >&2
  done
fi

# Only a clone has this script.
if [ -f "$home/scripts/build.mjs" ]; then
  node "$home/scripts/build.mjs" server
fi

# mqshutdown recognizes a server by this option, which has no effect and survives a broker's restart of Node.js.
exec node --conditions=mqshutdown "$home/dist/cli/main.js" "$command" "$@"
