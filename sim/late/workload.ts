/**
 * Several administrators each live through one story after another (`stories.ts`). Checks that a late change destroys
 * and undoes nothing that was acknowledged since, and that no tool that still waits is refused.
 */
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { ticketIn } from '../../src/domain/tickets.ts'
import { errorMessage } from '../../src/lib/errors.ts'
import { isObject } from '../../src/lib/guards.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { Violation } from '../../testkit/checkers/violation.ts'
import { pick } from '../node/faults.ts'
import type { Feature, FeatureDeps } from '../node/feature.ts'
import { BROKER } from '../node/machine.ts'
import { mayHaveLostCommitted } from '../node/untrusted-logs.ts'
import { LateTool } from './late-tool.ts'
import { StockTool } from './stock-tool.ts'
import { type Step, stories, type Story } from './stories.ts'

const ADMINISTRATORS = 4
const PAUSE_SHARE = 0.05
const STOCK_SHARE = 0.2
/** Long enough for a delivered request to take effect in a healthy group. */
const ARRIVAL_MS = 100

export class LateChangesWorkload implements Feature {
  readonly fixture: Feature['fixture']
  readonly #deps: FeatureDeps
  readonly #connection: AdminConnection
  /** The checks of the stories that have ended. */
  readonly #checks: (() => Promise<void>)[] = []
  readonly #unfinished = new Set<string>()
  readonly #tools: LateTool[] = []
  readonly #stockTool: StockTool
  #told = 0
  #isStopped = false

  constructor(deps: FeatureDeps) {
    this.#deps = deps
    this.#connection = new AdminConnection(deps.host.options())
    this.#stockTool = new StockTool(deps.cluster, deps.host)
    this.fixture = {
      prepare: async () => {},
      close: async () => {
        this.#connection.close()
        deps.host.close()
      },
    }
  }

  start(): void {
    const { cluster, host } = this.#deps
    for (let at = 0; at < ADMINISTRATORS; at++) {
      const tool = new LateTool(cluster, host, `10.0.3.${at + 1}`)
      this.#tools.push(tool)
      this.#administer(tool).catch((error) => cluster.fail(error))
    }
  }

  /** Holding a request is a fault, so it ends here: a tool may wait longer than the recovery phase lasts. */
  stop(): void {
    this.#isStopped = true
    for (const tool of this.#tools) tool.deliver()
  }

  undelivered(): readonly string[] {
    return [...this.#unfinished]
  }

  /** A request may have arrived after the first check of its story. */
  async check(): Promise<void> {
    await Promise.all(this.#checks.splice(0).map((check) => check()))
  }

  async #administer(tool: LateTool): Promise<void> {
    while (!this.#isStopped) {
      const name = `late${++this.#told}`
      this.#unfinished.add(name)
      await this.#tell(name, tool)
      this.#unfinished.delete(name)
    }
  }

  async #tell(name: string, tool: LateTool): Promise<void> {
    const { cluster, host } = this.#deps
    const [kind, tell] = pick(Object.entries(stories), host.random)
    const story = tell(name, (connection) => send(connection, name))
    for (const step of story.before) await this.#complete(step)
    const { stock } = story
    if (stock !== undefined && !this.#isStopped && !this.#stockTool.isBusy && host.random.next() < STOCK_SHARE) {
      await this.#stockTool.abandon(stock, async () => {
        cluster.log(`${name}: a stock tool has given up its ${kind}`)
        for (const step of story.since) await this.#complete(step)
        cluster.counts.add(`paused stock ${kind}`)
      })
    } else if (!(await this.#abandon(name, kind, story, tool))) return
    await host.sleep(ARRIVAL_MS)
    const check = async (): Promise<void> => {
      if ((await this.#complete(story.holds)) || mayHaveLostCommitted(cluster)) return
      throw new Violation('late request', `the late ${kind} of ${name} has undone what was acknowledged since`)
    }
    this.#checks.push(check)
    await check()
  }

  /** Gives up the change of `story`, moves on and delivers the change. False if the story promises nothing. */
  async #abandon(name: string, kind: string, { late, since, needsTimeout }: Story, tool: LateTool): Promise<boolean> {
    const { cluster, host } = this.#deps
    const isPaused = !needsTimeout && host.random.next() < PAUSE_SHARE
    const hold = (): void => {
      if (this.#isStopped) return
      if (isPaused) cluster.leader?.process?.clock.stall(100 + host.random.next() * 2_000)
      else tool.cutOff()
    }
    const ending = needsTimeout || host.random.next() < 0.2 ? 'timedOut' : 'killed'
    const wasSent = await tool.abandon(late, ending, hold)
    if (needsTimeout && !tool.isHeld) {
      tool.deliver()
      return false
    }
    cluster.log(`${name}: the tool has given up its ${kind} (${ending})`)
    for (const step of since) await this.#complete(step)
    if (wasSent) cluster.counts.add(tool.isHeld ? `late ${kind}` : 'abandoned change')
    tool.deliver()
    return true
  }

  /** Repeats `step` until it succeeds. Each attempt that fails may be a late request too. */
  #complete<Result>(step: Step<Result>): Promise<Result> {
    const { cluster, host } = this.#deps
    return host.retryForever(() =>
      step(this.#connection).catch((error: unknown) => {
        const cause = error instanceof Error ? error.cause : undefined
        if (isObject(cause) && ticketIn(String(cause['remark'])) !== undefined) {
          cluster.fail(new Violation('late request', `a tool that still waited was refused: ${errorMessage(error)}`))
        }
        throw error
      }),
    )
  }
}

async function send(connection: AdminConnection, topic: string): Promise<unknown> {
  const queue = { topic, queueId: 0, defaultTopic: 'TBW102', defaultTopicQueueNums: 1 }
  const bornTimestamp = Math.floor(connection.options.clock.nowMs())
  const header = { ...queue, producerGroup: 'administrators', sysFlag: 0, bornTimestamp, flag: 0 }
  const request = { code: RequestCode.SEND_MESSAGE, header, body: Buffer.from(topic) }
  return connection.leader(await connection.brokerOf(BROKER), request)
}
