/**
 * An operator purges, expires, deletes and recreates one topic, and resets and deletes one consumer group. The names of
 * the other topics and groups begin or end with theirs, so that even the names of their retry topics collide. Every
 * group pops every topic, lags far behind and leaves messages unacknowledged. Checks that:
 * - each message reaches each group, or was removed as the policy and the true time allow (`RemovalChecker`);
 * - no bystander receives a message again that it has acknowledged;
 * - a maximum age is eventually enforced.
 */
import { updateOffset } from '../../src/client/core/broker-client.ts'
import { AdminConnection, Messages, type Producer } from '../../src/client/index.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { RemovalChecker } from '../checkers/removals.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf, idFor, idOf } from './bodies.ts'
import { pick } from './combinations.ts'
import type { Driver } from './driver.ts'
import { PopClient } from './pop-client.ts'
import { BODY_BYTES, type StartedWorkload, type Workload, type WorkloadContext } from './workload.ts'

export interface BystanderDeps {
  /** The topic that the operator changes. All other names contain it. */
  readonly name: string
  /** How long the broker group must keep the messages of a topic without a maximum age. */
  readonly reservedMs: number
  /** Whether nobody has chosen `reservedMs`. */
  readonly isBuiltInAge?: boolean
  /** Of one bystander topic. */
  readonly maxAgeMs: number
  readonly wasDiskFull: () => boolean
}

interface Topic {
  readonly name: string
  /** Reaches the cluster that serves the topic. */
  driver: Driver
  checker: RemovalChecker
  maxAgeMs: number | undefined
}

const INVISIBLE_MS = 1_500
/** On a slow machine, late acknowledgements would keep the retries from draining. */
const DRAINING_INVISIBLE_MS = 15_000
const POLL_MS = 500
const SHORT_AGE_MS = 1_000
/** Expiry may be this late once the faults have ended. */
const EXPIRY_MS = 15_000
/** No client repeats a request within this time. */
const SINGLE_ATTEMPT_MS = 900
/** Makes a few seconds of messages fill several segments. */
const PADDING = 'x'.repeat(3_000)

export class BystanderWorkload implements Workload {
  /** Empty, because the `RemovalChecker` replaces the common check of the stored messages. */
  readonly topics = []
  readonly idPrefix = 'by'
  readonly senders = 2
  readonly #deps: BystanderDeps
  readonly #groups: readonly [target: string, ...bystanders: string[]]
  readonly #deletedGroups = new Set<string>()
  #all: readonly Topic[] = []
  #started: WorkloadContext | undefined
  #operating: Promise<void> | undefined
  #isOperating = true
  #isStopping = false
  /** A removal from the target may still be applied, so its messages are not accounted for any more. */
  #isInDoubt = false
  #isClosed = false
  #sentToTarget = 0

  constructor(deps: BystanderDeps) {
    this.#deps = deps
    const group = `${deps.name}-readers`
    this.#groups = [group, `${group}_eu`, `eu_${group}`]
  }

  get #run(): WorkloadContext {
    return present(this.#started, 'a started workload')
  }

  get #target(): Topic {
    return present(this.#all[0], 'the target topic')
  }

  async start(run: WorkloadContext): Promise<StartedWorkload> {
    const { driver } = run
    const { name, maxAgeMs } = this.#deps
    this.#started = run
    const bystanders = [this.#topicOf(`eu_${name}`), this.#topicOf(`${name}_eu`, maxAgeMs)]
    this.#all = [this.#topicOf(name), ...bystanders]
    // Groups are created on the registered brokers, and a topic proves that there is one.
    await driver.retry(() => this.#define(this.#target))
    for (const group of this.#groups) await driver.retry(() => driver.admin.createGroup(group))
    for (const topic of this.#all) await this.#create(topic)
    const producer = await run.producer(`${name}-writers`)
    const loops = this.#all.flatMap((topic) => this.#groups.map((group) => this.#consume(topic, group)))
    loops.push(this.#watch())
    run.own({
      close: () => {
        this.#isClosed = true
        return Promise.allSettled([...loops, this.#operating])
      },
    })
    return {
      send: async (id, sender) => {
        // A failure is reported by `check`.
        ;(this.#operating ??= this.#operate(producer)).catch(() => undefined)
        // `unfinished` accounts for it.
        run.finish(id)
        await this.#send(producer, present(bystanders[sender], 'a topic for each sender'), id)
      },
      unfinished: () => [
        ...(this.#isOperating ? ['an operation'] : []),
        ...this.#all.flatMap(({ checker }) => checker.undelivered),
      ],
      check: () => this.#check(),
    }
  }

  /** Resolves when the target topic has had its last change and its last message. */
  async stopOperating(): Promise<void> {
    this.#isStopping = true
    await this.#operating
  }

  /** Lets the consumers of the target topic use another cluster, which has promoted a mirror of it. */
  moveTarget(driver: Driver): void {
    this.#target.driver = driver
  }

  #topicOf(name: string, maxAgeMs?: number): Topic {
    return { name, maxAgeMs, driver: this.#run.driver, checker: this.#checkerOf(name) }
  }

  #checkerOf(topic: string): RemovalChecker {
    return new RemovalChecker(
      topic,
      this.#groups.filter((group) => !this.#deletedGroups.has(group)),
    )
  }

  #define({ name: topic, driver, maxAgeMs }: Topic): Promise<unknown> {
    return driver.admin.createTopic({ topic, broker: driver.brokerName, queues: 1, limits: { maxAgeMs } })
  }

  /** A group is subscribed from its first commit on. */
  async #create(topic: Topic): Promise<void> {
    const { driver } = topic
    const queue = { topic: topic.name, brokerName: driver.brokerName, queueId: 0 }
    await driver.retry(() => this.#define(topic))
    for (const group of this.#groups.filter((one) => !this.#deletedGroups.has(one))) {
      await driver.retry(() =>
        updateOffset(driver.invoke, driver.nodeAddress(queue.brokerName), { group, queue, queueOffset: 0 }),
      )
    }
  }

  async #send(producer: Producer, topic: Topic, id: string): Promise<void> {
    const sentMs = topic.driver.nowMs()
    const { queueOffset } = await producer.send({ topic: topic.name, body: bodyOf(id), properties: { PADDING } })
    if (topic !== this.#target || !this.#isInDoubt) topic.checker.acknowledged(id, sentMs, queueOffset)
  }

  /** Every burst is longer than the last, so that a recreated queue outgrows a copy of the old one. */
  async #operate(producer: Producer): Promise<void> {
    const run = this.#run
    const { driver } = run
    try {
      for (let burst = 3; ; burst += 3) {
        for (let sent = 0; sent < burst; sent++) {
          const id = idFor('target', ++this.#sentToTarget, BODY_BYTES)
          await this.#send(producer, this.#target, id).catch(() => undefined)
        }
        await driver.sleep(driver.random.next() * 2_000)
        if (run.isStopped || this.#isStopping) return
        await this.#change()
      }
    } finally {
      this.#isOperating = false
    }
  }

  async #change(): Promise<void> {
    const target = this.#target
    const { driver, name: topic } = target
    const { admin, brokerName: broker, random } = driver
    const [group] = this.#groups
    const change = pick(random, ['expire', 'expire', 'recreate', 'purge', 'reset', 'delete group'] as const)
    driver.note(`operation on ${topic} or ${group}: ${change}`)
    if (change === 'purge') {
      const queueOffset = random.integer(1, 3)
      target.checker.purge(queueOffset)
      await this.#remove(() => admin.purgeTopic(topic, { broker, queueId: 0, queueOffset }))
    } else if (change === 'reset') {
      const header = { topic, group, timestamp: 0, isForce: true }
      const request = { code: RequestCode.INVOKE_BROKER_TO_RESET_OFFSET, header }
      await driver.invoke(driver.nodeAddress(broker), request).catch(() => undefined)
    } else if (change === 'delete group') {
      this.#deletedGroups.add(group)
      for (const { checker } of this.#all) checker.unsubscribe(group)
      await admin.deleteGroup(group).catch(() => undefined)
    } else await this.#recreate(change === 'expire')
  }

  async #recreate(expiresFirst: boolean): Promise<void> {
    const target = this.#target
    const { driver } = target
    if (expiresFirst) {
      await this.#remove(() => this.#define({ ...target, maxAgeMs: SHORT_AGE_MS }))
      await driver.sleep(4 * SHORT_AGE_MS)
    }
    await this.#remove(() => driver.admin.deleteTopic(target.name))
    target.checker = this.#checkerOf(target.name)
    await this.#create(target)
  }

  /**
   * Makes a request that removes messages of the target. An attempt without a response may be applied at any later
   * time.
   */
  async #remove(request: () => Promise<unknown>): Promise<void> {
    const { driver, name } = this.#target
    // A request is unlikely to need a second attempt right after another one has succeeded.
    // This report waits 30 s for a node that has lost power, so it is not awaited to its end.
    if (!this.#isInDoubt) {
      await Promise.race([driver.retry(() => driver.admin.topicStorage(name)), driver.sleep(10_000)])
    }
    const startMs = driver.nowMs()
    const isApplied = await request().then(
      () => true,
      () => false,
    )
    if (isApplied && driver.nowMs() - startMs < SINGLE_ATTEMPT_MS) return
    driver.note(`the messages of ${name} are in doubt`)
    this.#isInDoubt = true
    this.#target.checker.purge(Infinity)
  }

  /** Until sending stops, a group pops rarely, and some stop altogether while their retries wait. */
  async #consume(topic: Topic, group: string): Promise<void> {
    const run = this.#run
    const { random } = run.driver
    const isBystander = topic !== this.#target && group !== this.#groups[0]
    const acknowledged = new Set<string>()
    let pops = pick(random, [0, 2, 2, Infinity])
    while (!this.#isClosed) {
      await run.driver.sleep(run.isStopped ? 50 : random.next() * 1_500)
      if (this.#deletedGroups.has(group) || (!run.isStopped && pops <= 0)) continue
      const { driver } = topic
      const invisibleMs = run.isStopped ? DRAINING_INVISIBLE_MS : INVISIBLE_MS
      const client = new PopClient(driver, { group, topic: topic.name, isOrdered: false, invisibleMs })
      const requestedMs = driver.nowMs()
      const batch = (await client.pop()) ?? []
      if (batch.length > 0) pops--
      const acks: Promise<void>[] = []
      for (const popped of batch) {
        const id = run.idOf(popped.message.body)
        if (id === undefined) continue
        driver.note(`${id} of ${topic.name} is popped by ${group} from ${popped.message.storedTopic}`)
        driver.guard(() => {
          if (isBystander && acknowledged.has(id)) {
            throw new Violation('pop', `${id} of ${topic.name} was popped after ${group} had acknowledged it`)
          }
        })
        if (!run.isStopped && random.next() < 0.5) continue
        topic.checker.consumed(id, group)
        const ack = client.acknowledge(popped).then((isConfirmed) => {
          if (isConfirmed && driver.nowMs() - requestedMs < INVISIBLE_MS / 2) acknowledged.add(id)
        })
        if (run.isStopped) acks.push(ack)
        else await ack
      }
      if (acks.length > 0) await Promise.all(acks)
    }
  }

  /**
   * The target is left out while it changes, because a node that lags may still report the topic that it has replaced.
   */
  async #watch(): Promise<void> {
    const { driver } = this.#run
    for (; !this.#isClosed; await driver.sleep(POLL_MS)) {
      for (const topic of this.#all.slice(1)) await this.#checkMinimum(topic).catch(() => undefined)
    }
  }

  async #checkMinimum({ name, driver, checker, maxAgeMs }: Topic): Promise<void> {
    const { reservedMs, wasDiskFull } = this.#deps
    const { minOffset } = present((await driver.admin.topicStats(name))[0], `the queue of ${name}`)
    const isBuiltInAge = maxAgeMs === undefined && this.#deps.isBuiltInAge === true
    const policy = { maxAgeMs: maxAgeMs ?? reservedMs, isBuiltInAge, wasDiskFull: wasDiskFull() }
    this.#run.driver.guard(() => checker.checkMinimum(minOffset, policy, driver.nowMs()))
  }

  async #check(): Promise<void> {
    await this.#operating
    for (const topic of this.#all) {
      const { name, driver, checker, maxAgeMs = Infinity } = topic
      if (topic === this.#target && this.#isInDoubt) continue
      const connection = this.#run.own(new AdminConnection(driver.clientOptions()))
      const stored = new Map<number, string>()
      await driver.retry(async () => {
        for await (const { queueOffset, body } of new Messages(connection).range({ topic: name })) {
          stored.set(queueOffset, idOf(body))
        }
        await this.#checkMinimum(topic)
      })
      checker.checkStored(stored)
      for (const startMs = driver.nowMs(); checker.oldestSentMs + maxAgeMs < startMs; await driver.sleep(POLL_MS)) {
        if (driver.nowMs() > startMs + EXPIRY_MS) throw new Violation('progress', `${name} keeps expired messages`)
      }
    }
  }
}
