/** The metrics of the I/O threads. They are declared apart, so that listing them loads no thread code. */
export const ioThreadFamilies = [
  { name: 'raftmq_io_thread_ready', type: 'gauge', help: '1 if the I/O `thread` has started and responds' },
  { name: 'raftmq_io_thread_connections', type: 'gauge', help: 'Client connections of the I/O `thread`' },
  {
    name: 'raftmq_io_thread_busy_seconds_total',
    type: 'counter',
    help: 'Time in which the I/O `thread` was not waiting for events',
  },
  {
    name: 'raftmq_io_thread_restarts_total',
    type: 'counter',
    help: 'Times that the I/O `thread` has failed or hung, and was replaced',
  },
] as const
