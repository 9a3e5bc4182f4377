/** Runs inputs against the target, and measures each step. */
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises'
import { present } from '../../src/lib/assert.ts'
import { errorCode, errorMessage } from '../../src/lib/errors.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import type { Request } from '../../src/remoting/route.ts'
import { retrying } from '../fuzz/honest-clients.ts'
import { amqpActions } from './amqp.ts'
import { type Action, Client, type Exchange, FAILED, OK } from './client.ts'
import { Expansion, type Input, type Step, varies } from './genes.ts'
import { grpcActions } from './grpc.ts'
import { httpActions } from './http.ts'
import { maintenanceActions } from './maintenance.ts'
import { type Cost, Meter } from './meter.ts'
import { mqttActions } from './mqtt.ts'
import { parserActions } from './parsers.ts'
import { remotingActions, remotingExchange } from './remoting.ts'
import { Target } from './target.ts'

export const actions: ReadonlyMap<string, Action> = new Map(
  [remotingActions, grpcActions, mqttActions, amqpActions, httpActions, maintenanceActions, parserActions]
    .flat()
    .map((one) => [one.name, one]),
)

export const roleOf = (action: string): Action['role'] | undefined => actions.get(action)?.role

export interface StepResult extends Cost {
  readonly action: string
  readonly outcome: string
  /** What this step and those before it have sent. */
  readonly bytes: number
  readonly requests: number
  /** A crash, an error in a log, an election or a failed reader. */
  readonly fault: string | undefined
}

/** The bytes that the copies of a step may have on the wire, and before compression. */
const STEP_BYTES_MAX = 5 << 20
const EXPANDED_BYTES_MAX = 200 << 20
/** Idle turns, of about a millisecond, that end a step: after its responses, and if the server holds a request. */
const IdleTurns = { answered: 3, held: 40 }
const REQUEST_BYTES_MIN = 40_000
const WEARING_TURN_MS = 80
const SEND_TIMEOUT_MS = 3_000
const STEP_CPU_MS_MAX = 3_000
/** The target is replaced after this much, so that an input does not depend on many before it. */
const INPUTS_PER_TARGET = 100
const BYTES_PER_TARGET = 200 << 20

export class Runner {
  readonly #nodes: number
  readonly #meter = new Meter()
  readonly #crashes: string[] = []
  readonly #onCrash = (error: unknown): void =>
    void this.#crashes.push(error instanceof Error ? (error.stack ?? '') : String(error))
  #target: Target | undefined
  #used = { inputs: 0, bytes: 0 }

  constructor(nodes: number) {
    this.#nodes = nodes
    process.on('uncaughtException', this.#onCrash)
  }

  /** The last result is that of closing the connections and deleting the topic. */
  async run(input: Input): Promise<StepResult[]> {
    if (this.#used.inputs >= INPUTS_PER_TARGET || this.#used.bytes >= BYTES_PER_TARGET) await this.reset()
    const target = (this.#target ??= await Target.start(this.#nodes))
    const [first] = input.steps
    if (first !== undefined && roleOf(first.action) === 'parse') return [await this.#parse(first, target)]
    const topic = `shop-${++this.#used.inputs}`
    const names = new Map([
      ['topic', topic],
      ['group', topic],
    ])
    const client = new Client(target, this.#meter, names)
    const reader = new Client(target, this.#meter, names)
    const request = (one: Request): Promise<string> => remotingExchange(client, one).send()
    const results: StepResult[] = []
    let bytes = 0
    let requests = 0
    const measure = async (action: string, role: Action['role'], run: () => Promise<string>): Promise<void> => {
      const { term } = target
      this.#meter.take()
      let outcome: string | undefined
      const running = run()
        .catch(errorMessage)
        .then((text) => {
          outcome = text
        })
      if (role === 'maintain') await running
      // A slow disk must not make the next step overtake a send.
      if (role === 'store') await Promise.race([running, delay(SEND_TIMEOUT_MS)])
      await this.#meter.idle(() => (outcome === undefined ? IdleTurns.held : IdleTurns.answered), STEP_CPU_MS_MAX)
      const cost = this.#meter.take()
      const faults = [
        ...this.#crashes.splice(0).map((stack) => `crash: ${stack}`),
        ...target.errors.splice(0).map((line) => `error: ${line}`),
        ...(action !== 'restart' && target.term !== term
          ? [`election: the term rose from ${term} to ${target.term}`]
          : []),
        ...(role === 'read' && outcome?.startsWith(FAILED) === true ? [`reader: ${outcome}`] : []),
      ]
      results.push({ action, outcome: outcome ?? 'held', bytes, requests, fault: faults[0], ...cost })
    }
    try {
      for (const one of setupOf(input, topic)) {
        await retrying(async () => {
          const outcome = await request(one)
          if (outcome !== OK) throw new Error(`cannot create the topic and its groups: ${outcome}`)
        })
      }
      for (const step of input.steps) {
        const action = actions.get(step.action)
        if (action === undefined) continue
        names.set('now', String(Date.now()))
        const exchanges = prepare(action, step, action.role === 'read' ? reader : client)
        for (const exchange of exchanges) bytes += exchange.bytes
        requests += exchanges.length
        await measure(step.action, action.role, async () => {
          const outcomes = await Promise.all(exchanges.map((exchange) => exchange.send()))
          return outcomes.includes(OK) ? OK : (outcomes[0] ?? 'cannot be encoded')
        })
        if (results.at(-1)?.fault !== undefined) return results
      }
      await measure('clean up', 'store', () => {
        for (const one of [client, reader]) one.close()
        return request({ code: RequestCode.DELETE_TOPIC_IN_BROKER, header: { topic } })
      })
      return results
    } finally {
      for (const one of [client, reader]) one.close()
      this.#used.bytes += bytes
      // What an expensive request has created may make its repetition cheap, for example by using up a budget.
      const isWorn = results.some(
        ({ action, fault, turnMs, cpuMs }) =>
          fault !== undefined ||
          cpuMs > STEP_CPU_MS_MAX ||
          turnMs > (roleOf(action) === 'other' ? WEARING_TURN_MS : 4 * WEARING_TURN_MS),
      )
      if (isWorn || results.length === 0) await this.reset()
    }
  }

  async #parse(step: Step, target: Target): Promise<StepResult> {
    const action = present(actions.get(step.action), 'the action has a role')
    const [exchange] = prepare(action, step, new Client(target, this.#meter, new Map()))
    this.#meter.take()
    const parsed = exchange?.send().catch((error: unknown) => errorCode(error) ?? `${FAILED} ${errorMessage(error)}`)
    const cost = this.#meter.take()
    const outcome = (await parsed) ?? ''
    // The group needs its timers.
    await nextTurn()
    const fault = outcome.startsWith(FAILED) ? `crash: ${outcome}` : undefined
    return { action: step.action, outcome, bytes: exchange?.bytes ?? 0, requests: 1, fault, ...cost }
  }

  /** Makes the next input run on a new target. */
  async reset(): Promise<void> {
    const target = this.#target
    this.#target = undefined
    this.#used = { inputs: 0, bytes: 0 }
    await target?.close()
    this.#crashes.length = 0
  }

  async close(): Promise<void> {
    await this.reset()
    this.#meter.close()
    process.off('uncaughtException', this.#onCrash)
  }
}

function setupOf({ attributes, queues }: Input, topic: string): Request[] {
  const lite = attributes.includes('LITE') ? { '+lite.bind.topic': topic, '+lite.sub.wildcard': 'true' } : {}
  const groupConfigList = [
    { groupName: topic, retryMaxTimes: 1, attributes: lite },
    { groupName: `${topic}-reader` },
    { groupName: `${topic}-grpc` },
  ]
  return [
    {
      code: RequestCode.UPDATE_AND_CREATE_TOPIC,
      header: { topic, readQueueNums: queues, writeQueueNums: queues, perm: 6, attributes },
    },
    {
      code: RequestCode.UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
      body: Buffer.from(JSON.stringify({ groupConfigList })),
    },
  ]
}

function prepare(action: Action, { gene, times, size }: Step, client: Client): Exchange[] {
  const exchanges: Exchange[] = []
  const isDistinct = varies(gene)
  const bytesMax = Math.max(action.bytesMax * size, REQUEST_BYTES_MIN)
  let value: unknown = undefined
  let bytes = 0
  let expandedBytes = 0
  let eachBytes = 0
  try {
    for (let at = 0; at < times && bytes < STEP_BYTES_MAX && expandedBytes < EXPANDED_BYTES_MAX; at++) {
      if (at === 0 || isDistinct) {
        const expansion = new Expansion(client.names, bytesMax)
        value = expansion.valueOf(gene, at)
        // Expanding takes much longer than copying.
        eachBytes = (bytesMax - expansion.bytesLeft) * (isDistinct ? 32 : 1)
      }
      const exchange = action.prepare(value, client)
      exchanges.push(exchange)
      bytes += exchange.bytes
      expandedBytes += eachBytes
    }
  } catch {
    // The protocol cannot express the value.
  }
  return exchanges
}
