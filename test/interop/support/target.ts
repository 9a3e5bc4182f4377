/** The system under test: RaftMQ, or the stock servers that validate the harness. */
export interface Target {
  readonly name: 'raftmq' | 'stock'
  /** `host:port` of the name server. */
  readonly namesrv: string
  /** The endpoints of the built-in gRPC gateway, `host:port;…`. */
  readonly grpc?: string
  readonly cluster: string
  /** What a further broker needs to register with the name server; stock servers have none. */
  readonly clusterSecretFile?: string
  readonly brokers: readonly string[]
  /** Nodes per broker group. */
  readonly nodes: number
  /** Recent server output, for failure reports. */
  output(): string
  /** Kills the leader with SIGKILL. Its supervisor restarts it. */
  killLeader(): Promise<void>
  /** Transfers leadership. Defined only for groups with more than one node. */
  moveLeader?(): Promise<void>
  /** Performs the rolling restart of docs/operations/membership.md. Defined only for groups. */
  restartAll?(): Promise<void>
  close(): Promise<void>
}

/** Starts all targets concurrently. If one fails, closes the others. */
export async function startAll(starts: readonly (() => Promise<Target>)[]): Promise<Target[]> {
  const started = await Promise.allSettled(starts.map((start) => start()))
  const targets = started.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const failed = started.find((one) => one.status === 'rejected')
  if (failed === undefined) return targets
  await closeAll(targets)
  throw failed.reason
}

export async function closeAll(targets: readonly Target[]): Promise<void> {
  await Promise.all(targets.map((target) => target.close()))
}
