#!/bin/sh
# Starts a server for mqnamesrv, mqbroker and mqproxy. The server replaces this shell, so it receives signals directly.
set -e
home=$(CDPATH='' cd -- "$(dirname "$0")/.." && pwd -P)

if ! command -v node >/dev/null; then
  echo "mq$1: node was not found: install Node.js 20.19 or later" >&2
  exit 1
fi

export ROCKETMQ_HOME="${ROCKETMQ_HOME:-$home}"
# The store keeps half of libuv's threads for writes to the log.
export UV_THREADPOOL_SIZE="${UV_THREADPOOL_SIZE:-8}"
# An empty value turns the log files off.
export RAFTMQ_LOG_DIR="${RAFTMQ_LOG_DIR-$HOME/logs/rocketmqlogs}"

# A tutorial's next command is `tail -f`, which needs the file at once.
if [ -n "$RAFTMQ_LOG_DIR" ]; then
  case " $* " in
    *" --enable-proxy "*) logs='broker proxy' ;;
    *) logs=$1 ;;
  esac
  for log in $logs; do
    (umask 077 && mkdir -p "$RAFTMQ_LOG_DIR" && : >>"$RAFTMQ_LOG_DIR/$log.log") ||
      echo "mq$1: cannot write $RAFTMQ_LOG_DIR/$log.log; logging to standard error only" >&2
  done
fi

# Only a clone has this script.
if [ -f "$home/scripts/build.mjs" ]; then
  node "$home/scripts/build.mjs" server
fi

# mqshutdown recognizes a server by this option, which has no effect and survives a broker's restart of Node.js.
exec node --conditions=mqshutdown "$home/dist/cli/main.js" "$@"
