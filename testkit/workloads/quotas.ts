/**
 * Sends faster than the quota of a topic allows, to a group whose quota is as low, while another quota changes
 * repeatedly. Checks that:
 * - a send that was rejected as not stored is never delivered;
 * - every leader enforces the quota of the topic (only the chaos suite sends fast enough to exceed the bound);
 * - the changing quota is the last acknowledged one, or one whose outcome was unknown;
 * - the last acknowledged change is in the audit log.
 * An async mode may lose quotas, so then only the first applies.
 */
import { mayBeStored } from '../../src/client/core/errors.ts'
import { AuditPage } from '../../src/domain/contracts/audit.ts'
import { mayBeUndone } from '../../src/tools/history/allowed-losses.ts'
import { Violation } from '../checkers/violation.ts'
import { bodyOf } from './bodies.ts'
import type { Driver } from './driver.ts'
import type { Workload } from './workload.ts'

const topic = 'metered'
const group = 'metered_readers'
const PER_SECOND = 20
const CHANGE_INTERVAL_MS = 3_000

export const quotas: Workload = {
  topics: [topic],
  idPrefix: 'qt',
  senders: 24,
  pauseFactor: 3,
  async start(run) {
    const { driver, sends } = run
    const { admin } = driver
    const limits = { messagesPerSecond: PER_SECOND }
    await driver.retry(() => admin.setQuota({ type: 'topic', name: topic, bytesPerSecond: 10_000, ...limits }))
    await driver.retry(() => admin.setQuota({ type: 'group', name: group, ...limits }))
    const startedMs = driver.nowMs()
    // A tenant makes the log shared between owners. Without one, a user quota would throttle every workload.
    const tenant = driver.addTenant?.()
    const changing =
      tenant === undefined
        ? new ChangingQuota(driver, { type: 'group', name: group }, PER_SECOND)
        : new ChangingQuota(driver, { type: 'user', name: tenant.address }, 5)
    const rejected = new Set<string>()
    const delivered = new Set<string>()
    const producer = await run.producer(topic, tenant?.producerOptions)
    await run.consume({ topic, group }, (id) => {
      delivered.add(id)
      run.finish(id)
    })
    return {
      async send(id) {
        changing.changeIfDue()
        try {
          return await producer.send({ topic, body: bodyOf(id) })
        } catch (error) {
          if (!mayBeStored(error)) rejected.add(id)
          throw error
        }
      },
      isExpected: (id) => !rejected.has(id),
      async check() {
        const phantom = [...rejected].find((id) => delivered.has(id))
        if (phantom !== undefined) throw new Violation('phantom', `${phantom} was delivered although it was rejected`)
        if (driver.skipsCheck('quotas', mayBeUndone(driver.exemptions.losses ?? [], run.setUp))) return
        // Each new leader allows a burst of one second, and an election takes time too, so twice the quota is never
        // reached.
        const seconds = (driver.nowMs() - startedMs) / 1_000
        const stored = [...sends.all.values()].filter(({ acknowledgedMs }) => acknowledgedMs !== undefined).length
        if (stored > 2 * PER_SECOND * (seconds + 1)) {
          const message = `${stored} sends succeeded in ${Math.round(seconds)} s with a quota of ${PER_SECOND}/s`
          throw new Violation('quota', message)
        }
        await changing.check()
      },
    }
  },
}

interface Subject {
  readonly type: 'user' | 'group'
  readonly name: string
}

class ChangingQuota {
  readonly #driver: Driver
  readonly #subject: Subject
  readonly #lowestRate: number
  /** Rates that a request with an unknown outcome may have set, even after a later one. */
  readonly #uncertainRates = new Set<unknown>()
  #rate: number | undefined
  /** When `#rate` was set. */
  #change = { fromMs: 0, untilMs: 0 }
  #dueMs = 0
  #isChanging = false

  constructor(driver: Driver, subject: Subject, lowestRate: number) {
    this.#driver = driver
    this.#subject = subject
    this.#lowestRate = lowestRate
  }

  changeIfDue(): void {
    const driver = this.#driver
    if (this.#isChanging || driver.nowMs() < this.#dueMs) return
    this.#dueMs = driver.nowMs() + CHANGE_INTERVAL_MS
    void this.#set(this.#lowestRate + driver.random.integer(0, 25))
  }

  async check(): Promise<void> {
    const driver = this.#driver
    if (this.#rate === undefined || mayBeUndone(driver.exemptions.losses ?? [], this.#change)) return
    const { type, name } = this.#subject
    const all = await driver.retry(() => driver.admin.quotas())
    const rate = all.find((quota) => quota.type === type && quota.name === name)?.messagesPerSecond
    if (rate !== this.#rate && !this.#uncertainRates.has(rate)) {
      throw new Violation('rollback', `the quota of ${name} is ${rate} instead of ${this.#rate}`)
    }
    const search = JSON.stringify({ type, entity: name, messagesPerSecond: this.#rate }).slice(1, -1)
    const pages = await driver.retry(async () => {
      const groups = await driver.admin.brokers()
      return Promise.all(
        groups.map(({ brokerName }) => driver.admin.call(brokerName, 'listAuditEntries', { search, limit: 1 })),
      )
    })
    if (!pages.some((page) => AuditPage(page) && page.entries.length > 0)) {
      throw new Violation('rollback', `the audit log lacks the acknowledged quota ${search}`)
    }
  }

  async #set(messagesPerSecond: number): Promise<void> {
    const isNew = !this.#uncertainRates.has(messagesPerSecond)
    this.#uncertainRates.add(messagesPerSecond)
    this.#isChanging = true
    const fromMs = this.#driver.nowMs()
    try {
      await this.#driver.admin.setQuota({ ...this.#subject, messagesPerSecond })
      this.#driver.note(`the quota of ${messagesPerSecond} messages per second is acknowledged`)
      this.#rate = messagesPerSecond
      this.#change = { fromMs, untilMs: this.#driver.nowMs() }
      if (isNew) this.#uncertainRates.delete(messagesPerSecond)
    } catch {
      // The outcome is unknown.
    }
    this.#isChanging = false
  }
}
