/**
 * Final audit: reads every replica through the client protocol and compares it with the other replicas, the raw
 * CommitLog and the acknowledgements that clients received.
 */
import { RaftmqCode } from '../../src/remoting/codes.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import type { ClientHost } from './client-host.ts'
import { Holding } from './holding.ts'
import { LongestLog } from './longest-log.ts'
import { addressOf, type Machine } from './machine.ts'
import { QUEUES, TOPIC } from './messages.ts'
import { queueKey, type NaiveQueue } from './naive-queues.ts'
import { type HeldQueue, readQueue } from './read-queue.ts'
import { unpadded } from './unpadded.ts'

interface TablesState {
  readonly appliedIndex: number
  readonly digest: string
}

/** Returns undefined if the node does not respond. */
async function tablesOf(host: ClientHost, machine: Machine): Promise<TablesState | undefined> {
  try {
    const { fields } = await host.invoke(addressOf(machine), { code: RaftmqCode.GET_TABLES_STATE })
    return { appliedIndex: Number(fields.get('appliedIndex')), digest: fields.get('digest') ?? '' }
  } catch {
    return undefined
  }
}

/** Returns the applied index if it is equal on all nodes. Throws if their table digests differ at that index. */
export async function convergedAt(machines: readonly Machine[], host: ClientHost): Promise<number | undefined> {
  const states = await Promise.all(machines.map((machine) => tablesOf(host, machine)))
  const [first] = states
  if (first === undefined || states.some((state) => state?.appliedIndex !== first.appliedIndex)) return undefined
  if (states.some((state) => state?.digest !== first.digest)) {
    const digests = states.map((state) => state?.digest).join(', ')
    throw new Violation('tables', `table digests differ at index ${first.appliedIndex}: ${digests}`)
  }
  return first.appliedIndex
}

/**
 * Reads from `machine` every queue that has a record up to `index` in the longest log of `members`, and checks it
 * against that log. Returns the messages of the base workload by position.
 */
export async function readAll(
  host: ClientHost,
  machine: Machine,
  { members, index }: { readonly members: readonly Machine[]; readonly index: number },
): Promise<Holding> {
  const holding = new Holding()
  const plain = Array.from({ length: QUEUES }, (_, queueId) => emptyQueue(TOPIC, queueId))
  const queues = new Map(plain.map((queue) => [queueKey(queue), queue]))
  const log = new LongestLog(members)
  for (const [key, queue] of log.upTo(index)) queues.set(key, queue)
  for (const [key, queue] of queues) {
    const held = await readQueue(host, machine, queue)
    // Messages may become due during the read, so the queue and the log can both grow.
    expectSame(`${key} on ${machine.id}`, held, { least: queue, now: log.queues.get(key) ?? queue })
    if (queue.topic === TOPIC) holding.add(key, held)
  }
  return holding
}

/** The log does not determine the end of a queue whose records were all deleted by retention. */
function emptyQueue(topic: string, queueId: number): NaiveQueue {
  return { topic, queueId, first: 0, units: [] }
}

function expectSame(
  where: string,
  { minimum, messages }: HeldQueue,
  { least, now }: { readonly least: NaiveQueue; readonly now: NaiveQueue },
): void {
  if (now.units.length === 0 && messages.length === 0) return
  const end = minimum + messages.length
  if (end < least.first + least.units.length || end > now.first + now.units.length) {
    throw new Violation(
      'queue',
      `${where} ends at queueOffset ${end}, but the log implies ${now.first + now.units.length}`,
    )
  }
  for (const { queueOffset, offset, bytes } of messages) {
    const unit = now.units[queueOffset - now.first]
    if (unit?.offset === offset && unit.bytes === bytes) continue
    throw new Violation(
      'queue',
      `${where}: queueOffset ${queueOffset} maps to offset ${offset}, but the log has it at ${unit?.offset}`,
    )
  }
}

/**
 * Compares the CommitLog bytes that replicas have in common. Skips corrupted disks, because corruption is repaired only
 * when it is read.
 */
export function compareLogs(machines: readonly Machine[]): void {
  const sound = machines.filter(({ disk }) => !disk.isRotten)
  const logs = sound.map((machine) => ({ id: machine.id, segments: segmentsOf(machine) }))
  const [first, ...others] = logs
  if (first === undefined) return
  for (const { id, segments } of others) {
    for (const [name, bytes] of segments) {
      const other = first.segments.get(name)
      if (other === undefined) continue
      const length = Math.min(bytes.length, other.length)
      if (!bytes.subarray(0, length).equals(other.subarray(0, length))) {
        throw new Violation(
          'replicas',
          `segment ${name} differs between ${first.id} and ${id} within the first ${length} bytes`,
        )
      }
    }
  }
}

function segmentsOf(machine: Machine): ReadonlyMap<string, Buffer> {
  const segments = new Map<string, Buffer>()
  for (const [path, { bytes }] of machine.disk.names) {
    const name = /^\/store\/commitlog\/(\d{20})$/.exec(path)?.[1]
    if (name !== undefined) segments.set(name, unpadded(bytes))
  }
  return segments
}
