/**
 * Creates, changes and deletes topics, consumer groups and users, each under a name of its own, and then compares the
 * audit log with the acknowledgements and with the final state. Checks that:
 * - every change that was acknowledged, or that took effect, has an entry that does not report a failure;
 * - no entry reports success for a change that did not take effect;
 * - after the faults, the outcome of an entry is the one that the client got. Before, it may stay unknown, because a
 *   node can crash between a change and the update of its entry.
 */
import { readAuditLog } from '../../src/client/admin/access/audit.ts'
import { topicStorage } from '../../src/client/admin/topics/topic-limits.ts'
import { AUDIT_PAGE_MAX, type AuditEntry } from '../../src/domain/contracts/audit.ts'
import { errorCode } from '../../src/lib/errors.ts'
import { Access, AdminConnection, GroupOffsets } from '../../src/client/index.ts'
import { mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idFor } from './bodies.ts'
import { BODY_BYTES, type Workload, type WorkloadContext } from './workload.ts'

/** The topic in which offsets are reset. */
const TOPIC = 'audited'
/** Keeps the entries, including those of repeated requests, far below the number at which old ones are evicted. */
const SUBJECTS_MAX = 600
const SETTLE_ATTEMPTS = 25

interface Change {
  /** That of its audit entry. */
  readonly summary: string
  readonly request: () => Promise<unknown>
  /** Reads the current state. Undefined if that cannot tell. */
  readonly isApplied: () => Promise<boolean | undefined>
  /** It removes the effects of the earlier changes of its subject. */
  readonly isDeletion?: true
  /** The broker must reject it. */
  readonly isInvalid?: true
}

/** A topic, consumer group or user. Each of its changes begins only after the previous one was acknowledged. */
interface Subject {
  readonly name: string
  readonly startedMs: number
  readonly isAfterFaults: boolean
  readonly attempts: { readonly change: Change; outcome: AuditEntry['outcome'] }[]
}

export const auditLog: Workload = {
  // Its messages exist only to be purged, so no topic is listed for the common checks.
  topics: [],
  idPrefix: 'au',
  senders: 3,
  pauseFactor: 3,
  async start(run) {
    const { driver } = run
    await driver.retry(() => driver.admin.createTopic({ topic: TOPIC, broker: driver.brokerName, queues: 1 }))
    const connection = run.own(new AdminConnection(driver.clientOptions()))
    const sequences = await sequencesOf(run, connection)
    const subjects: Subject[] = []
    let finalRound: 'due' | 'running' | 'done' = 'due'

    async function change(id: string, sequence: Sequence): Promise<void> {
      const name = `audited_${id}`
      const subject: Subject = { name, startedMs: driver.nowMs(), isAfterFaults: run.isStopped, attempts: [] }
      subjects.push(subject)
      for (const one of sequence(name, id)) {
        const attempt: Subject['attempts'][number] = { change: one, outcome: 'unknown' }
        subject.attempts.push(attempt)
        attempt.outcome = await one.request().then(
          () => 'succeeded',
          (error: unknown) => (one.isInvalid && errorCode(error) === 'CLIENT_REJECTED' ? 'failed' : 'unknown'),
        )
        driver.note(`${one.summary} for ${name}: ${attempt.outcome}`)
        if (attempt.outcome !== 'succeeded') return
      }
    }

    async function firstProblem(): Promise<Violation | undefined> {
      const entries = await entriesOf(connection)
      const { losses = [] } = driver.exemptions
      for (const subject of subjects) {
        if (mayBeUndone(losses, { fromMs: subject.startedMs, untilMs: Infinity })) continue
        const problem = await problemOf(subject, entries)
        if (problem !== undefined) return new Violation('audit', problem)
      }
      return undefined
    }

    return {
      async send(id) {
        run.finish(id)
        const sequence = sequences[driver.random.integer(0, sequences.length - 1)]
        if (sequence !== undefined && subjects.length < SUBJECTS_MAX) await change(id, sequence)
      },
      isBusy() {
        if (run.isStopped && finalRound === 'due') {
          finalRound = 'running'
          void Promise.all(sequences.map((one, at) => change(idFor('aufinal', at, BODY_BYTES), one))).then(() => {
            finalRound = 'done'
          })
        }
        return finalRound !== 'done'
      },
      async check() {
        // A node may still be repeating an entry that it could not store, or executing a request that has timed out.
        for (let attempt = 0; ; attempt++) {
          const problem = await driver.retry(firstProblem)
          if (problem === undefined) return
          if (attempt === SETTLE_ATTEMPTS) throw problem
          await driver.sleep(200)
        }
      },
    }
  },
}

/** The changes of one subject, in order. */
type Sequence = (name: string, id: string) => readonly Change[]

const deleted = (creation: Change, summary: string, request: Change['request']): Change[] => [
  creation,
  { summary, request, isApplied: async () => !(await creation.isApplied()), isDeletion: true },
]

async function sequencesOf(run: WorkloadContext, connection: AdminConnection): Promise<readonly Sequence[]> {
  const { admin, brokerName: broker } = run.driver
  const producer = await run.producer('audited')
  const access = new Access(connection)
  const offsets = new GroupOffsets(connection)
  const queue = { topic: TOPIC, brokerName: broker, queueId: 0 }

  // The broker is asked, because the name servers may be behind.
  const storageOf = async (topic: string) => (await topicStorage(connection, await admin.brokers(), [topic]))[0]
  const createTopic = (topic: string): Change => ({
    summary: 'topic created or updated',
    request: () => admin.createTopic({ topic, broker, queues: 1 }),
    isApplied: async () => (await storageOf(topic)) !== undefined,
  })
  const purge = (topic: string, id: string): Change => {
    let isSent = false
    return {
      summary: 'topic purged',
      async request() {
        const fromMs = run.driver.nowMs()
        await producer.send({ topic, body: bodyOf(id) })
        // With async replication, the message may be lost, or not be committed before the purge.
        isSent = !run.driver.exemptions.wasReplicationAsync({ fromMs, untilMs: run.driver.nowMs() })
        await admin.purgeTopic(topic, { broker })
      },
      async isApplied() {
        if (!isSent || run.sends.isExpired(id)) return undefined
        return (await storageOf(topic))?.deleted.some(({ causes }) => causes.includes('purge')) === true
      },
    }
  }
  const createGroup = (group: string): Change => ({
    summary: 'group created or updated',
    request: () => admin.createGroup(group),
    isApplied: async () => (await admin.groups()).some((one) => one.group === group),
  })
  const reset = (group: string): Change => ({
    summary: 'consumer offsets reset',
    request: () => offsets.reset({ group, topic: TOPIC, to: 'first', queue }),
    isApplied: async () => (await offsets.table(broker)).has(`${TOPIC}@${group}`),
  })
  const createUser = (user: string): Change => ({
    summary: 'user created',
    request: () => access.createUser(user, { password: `password of ${user}` }),
    isApplied: async () => (await access.user(user)) !== undefined,
  })
  const setAcl = (user: string): Change => ({
    summary: 'ACL created or updated',
    request: () =>
      access.setAcl(user, [{ resource: `Topic:${TOPIC}`, actions: ['Sub'], sourceIps: [], decision: 'Allow' }]),
    isApplied: async () => (await access.acls()).some(({ subject }) => subject === `User:${user}`),
  })
  return [
    (topic, id) => [createTopic(topic), purge(topic, id)],
    (topic) => deleted(createTopic(topic), 'topic deleted', () => admin.deleteTopic(topic)),
    (group) => [createGroup(group), reset(group)],
    (group) => deleted(createGroup(group), 'group deleted', () => admin.deleteGroup(group)),
    (missingGroup) => [{ ...reset(missingGroup), isInvalid: true }],
    (user) => [createUser(user), setAcl(user)],
    (user) => deleted(createUser(user), 'user deleted', () => access.deleteUser(user)),
  ]
}

async function entriesOf(connection: AdminConnection): Promise<AuditEntry[]> {
  const entries: AuditEntry[] = []
  let before: string | undefined
  do {
    const page = await readAuditLog(connection, { search: 'audited_', before, limit: AUDIT_PAGE_MAX })
    for (const { error } of page.unavailable) throw error
    entries.push(...page.entries)
    before = page.cursor
  } while (before !== undefined)
  return entries
}

async function problemOf(subject: Subject, entries: readonly AuditEntry[]): Promise<string | undefined> {
  const { name, attempts, isAfterFaults } = subject
  const own = entries.filter(({ input }) => input.includes(`${name}"`))
  for (const { change, outcome } of attempts) {
    const outcomes = own.filter(({ summary }) => summary === change.summary).map((entry) => entry.outcome)
    const described = `the entries "${change.summary}" of ${name} have the outcomes [${outcomes.join(', ')}]`
    // The state does not show a creation after a deletion, nor a deletion after a creation that was repeated late.
    const isHidden = change.isDeletion
      ? own.length - outcomes.length > 1
      : attempts.some((other) => other.change.isDeletion)
    const isApplied = isHidden ? undefined : await change.isApplied()
    const isRecorded = outcomes.includes('succeeded') || outcomes.includes('unknown')
    if (outcome === 'succeeded' && !isRecorded) return `${described}, but the change was acknowledged`
    if (isApplied === true && !isRecorded) return `${described}, but the change took effect`
    if (isApplied === false && outcomes.includes('succeeded')) return `${described}, but the change did not take effect`
    if (isAfterFaults && outcome !== 'unknown' && !outcomes.includes(outcome)) {
      return `${described}, but the request ${outcome} after the faults`
    }
  }
  return undefined
}
