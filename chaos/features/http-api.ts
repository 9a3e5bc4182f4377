/**
 * Sends, receives and changes quotas through the HTTP API of a console in this process. Checks that each status tells
 * the truth: after 200 the request has taken effect, after 503 a message is not stored, and a failover causes no other
 * status than 504.
 */
import { type Input, type Output, requestOf, type RouteName } from '../../src/http-api/api/routes.ts'
import { startConsole } from '../../src/http-api/index.ts'
import { systemClock } from '../../src/lib/clock.ts'
import { silentLog } from '../../src/lib/log.ts'
import { Register } from '../../testkit/checkers/register.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { parseJson } from '../../testkit/json.ts'
import { bodyOf } from '../../testkit/workloads/bodies.ts'
import type { Workload, WorkloadContext } from '../../testkit/workloads/workload.ts'

const topic = 'posted'
const group = 'fetchers'
const RECEIVERS = 2
const INVISIBLE_MS = 2_000
/** The share of deliveries that are not acknowledged, and must therefore be repeated. */
const ABANDONED_SHARE = 0.1
const RETRY_LATER = 503
const OUTCOME_UNKNOWN = 504

export const httpApi: Workload = {
  topics: [topic],
  idPrefix: 'h',
  senders: 4,
  async start(run) {
    const client = { namesrv: run.driver.clientOptions().namesrv }
    const server = await startConsole({
      client,
      host: '127.0.0.1',
      port: 0,
      version: 'chaos',
      clock: systemClock,
      log: silentLog,
    })
    const callers = new Callers(run, server.url)
    run.own({ close: () => callers.close().then(() => server.close()) })
    return {
      send: (id) => callers.send(id),
      isExpected: (id) => !callers.refused.has(id),
      check: () => callers.checkQuotas(),
    }
  },
}

class Callers {
  /** The messages whose send was answered with "retry later". */
  readonly refused = new Set<string>()
  readonly #run: WorkloadContext
  readonly #url: string
  /** By message: when an acknowledgement succeeded within the invisible time. */
  readonly #acknowledgedMs = new Map<string, number>()
  /** By the name of the quota. */
  readonly #quotas = new Map<string, Register>()
  readonly #loops: readonly Promise<void>[]
  #isClosed = false

  constructor(run: WorkloadContext, url: string) {
    this.#run = run
    this.#url = url
    this.#loops = [this.#changeQuotas(), ...Array.from({ length: RECEIVERS }, () => this.#receive())]
  }

  async send(id: string): Promise<void> {
    const { status } = await this.#call('sendMessage', {
      topic,
      body: bodyOf(id).toString('base64'),
      bodyEncoding: 'base64',
    })
    if (status === RETRY_LATER) this.refused.add(id)
    if (status !== 200) throw new Error(`the send of ${id} has the status ${status}`)
  }

  async checkQuotas(): Promise<void> {
    await this.close()
    const limits = new Map<string, number>()
    while (true) {
      const { output } = await this.#call('listQuotas', { offset: limits.size })
      if (output === undefined || output.items.length === 0) break
      for (const { name, messagesPerSecond } of output.items) limits.set(name, Number(messagesPerSecond))
    }
    for (const [name, register] of this.#quotas) {
      if (!register.mayEndAs(limits.get(name))) {
        throw new Violation('metadata', `quota ${name} is ${limits.get(name)} after the writes ${String(register)}`)
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all(this.#loops)
  }

  async #receive(): Promise<void> {
    const { driver } = this.#run
    while (!this.#isClosed) {
      const requestedMs = driver.nowMs()
      const { output } = await this.#call('receiveMessages', {
        topic,
        group,
        max: 8,
        waitMs: 500,
        invisibleMs: INVISIBLE_MS,
      })
      if (output === undefined) await driver.sleep(driver.pauseMs)
      await Promise.all((output?.items ?? []).map((message) => this.#handle(message, requestedMs)))
    }
  }

  async #handle(
    { body, bodyEncoding, receipt }: Output<'receiveMessages'>['items'][number],
    requestedMs: number,
  ): Promise<void> {
    const run = this.#run
    const { driver } = run
    const id = run.idOf(Buffer.from(body, bodyEncoding))
    if (id === undefined) return
    driver.guard(() => {
      if (requestedMs > (this.#acknowledgedMs.get(id) ?? Infinity)) {
        throw new Violation('pop', `${id} was received again after its acknowledgement`)
      }
    })
    if (!run.isStopped && driver.random.next() < ABANDONED_SHARE) return
    // The acknowledgement may take effect even if it fails, so no further delivery is owed.
    run.finish(id)
    const { status } = await this.#call('ackMessage', { topic, group, receipt })
    if (status === 200 && driver.nowMs() < requestedMs + INVISIBLE_MS) this.#acknowledgedMs.set(id, driver.nowMs())
  }

  /** Sets each quota twice, so that an undone change is visible as well as a lost one. */
  async #changeQuotas(): Promise<void> {
    const { driver } = this.#run
    while (!this.#isClosed) {
      const name = `limited${this.#quotas.size}`
      const register = new Register()
      this.#quotas.set(name, register)
      for (const messagesPerSecond of [1, 2]) {
        const acknowledged = register.begin(messagesPerSecond)
        const { status } = await this.#call('setQuota', { type: 'topic', name, messagesPerSecond })
        if (status === 200) acknowledged()
        await driver.sleep(driver.pauseMs)
      }
    }
  }

  /** `output` is undefined unless the status is 200. Never rejects. */
  async #call<Name extends RouteName>(
    name: Name,
    input: Input<Name>,
  ): Promise<{ status: number; output?: Output<Name> }> {
    const { driver } = this.#run
    const { url, ...request } = requestOf(name, input)
    const { status, text } = await fetch(this.#url + url, request)
      .then(async (response) => ({ status: response.status, text: await response.text() }))
      .catch((error: unknown) => ({ status: 0, text: String(error) }))
    if (status === 200) return { status, output: parseJson<Output<Name>>(text) }
    const failure = `${name} fails with the status ${status}: ${text}`
    driver.note(failure)
    driver.guard(() => {
      if (status !== RETRY_LATER && status !== OUTCOME_UNKNOWN) throw new Violation('status', failure)
    })
    return { status }
  }
}
