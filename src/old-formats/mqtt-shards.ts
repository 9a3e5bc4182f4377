/**
 * MQTT *shards*: groups that stored MQTT messages besides the holder, at feature levels 1 and 2. Their commands are
 * still applied when an old log is replayed, but a cluster in which a shard is open cannot be served.
 */

/** How many shards a cluster could have: at a time, and in its life. */
export const SHARDS_MAX = 15
export const SHARD_ID_MAX = 1_023

export interface Shard {
  readonly id: number
  readonly brokerName: string
  readonly state: 'open' | 'closing' | 'consumed'
}

/** The row of a placement. */
interface Sharded {
  readonly brokerName: string
  readonly target: string
  readonly shards?: readonly Shard[] | undefined
  readonly lastShardId?: number | undefined
}

/** Why the cluster cannot be served: subscribers would miss the messages of its shards. */
export function shardProblem(shards: readonly Shard[] = []): string | undefined {
  if (shards.length === 0) return undefined
  return (
    `the cluster has MQTT shards in ${shards.map(({ brokerName }) => brokerName).join(', ')}, which this version does not ` +
    'support; with RaftMQ 0.2.0, run "raftmq cluster place mqtt --no-spread", and upgrade once "raftmq cluster place" lists none'
  )
}

export function withShard<Row extends Sharded>(row: Row, brokerName: string): Row {
  const { shards = [], lastShardId = 0 } = row
  const isUsed = [row, { brokerName: row.target }, ...shards].some((one) => one.brokerName === brokerName)
  if (isUsed || shards.length >= SHARDS_MAX || lastShardId >= SHARD_ID_MAX) return row
  const id = lastShardId + 1
  return { ...row, shards: [...shards, { id, brokerName, state: 'open' }], lastShardId: id }
}

export function withShardState<Row extends Sharded>(row: Row, id: number, state: string): Row {
  const shards = (row.shards ?? []).flatMap((shard): Shard[] => {
    if (shard.id !== id) return [shard]
    if (state === 'deleted') return []
    return [state === 'consumed' || (state === 'closing' && shard.state === 'open') ? { ...shard, state } : shard]
  })
  return { ...row, shards }
}

/**
 * A shard's group becomes the holder only if the previous holder was lost with all sessions. No subscriber waits for
 * the shard's messages then, so the shard is dropped.
 */
export const withoutHoldersShard = <Row extends Sharded>(row: Row): Row =>
  row.shards === undefined ? row : { ...row, shards: row.shards.filter((one) => one.brokerName !== row.brokerName) }
