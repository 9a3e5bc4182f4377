/** Controls a JVM that issues ordered POP requests through the stock client (java/OrderedPop.java). */
import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources } from '../../../testkit/paths.ts'
import { leaderAddress } from './raftmq.ts'
import { pause } from './scenario.ts'

export interface PopTarget {
  readonly namesrv: string
  readonly topic: string
  readonly group: string
}

const ATTEMPTS = 600
const INVISIBLE_MS = 600_000

export class OrderedPopper {
  readonly #child: ChildProcess
  readonly #target: PopTarget
  readonly #waiting: ((line: string) => void)[] = []

  private constructor(child: ChildProcess, target: PopTarget) {
    this.#child = child
    this.#target = target
    linesOf(child, (line) => this.#waiting.shift()?.(line))
  }

  static async start(target: PopTarget): Promise<OrderedPopper> {
    const classPath = await programClassPath('client-5.5', join(javaSources, 'OrderedPop.java'))
    return new OrderedPopper(startJava({ classPath, main: 'OrderedPop' }), target)
  }

  /**
   * Pops from queue 0. Resolves with `N body redeliveries` per message, or RocketMQ's POP status if there is no
   * message.
   */
  pop(max: number): Promise<string> {
    const { topic, group } = this.#target
    return this.#call('pop', topic, group, 0, max, INVISIBLE_MS)
  }

  /** `n` is the zero-based position among all messages popped so far. */
  acknowledge(n: number): Promise<string> {
    return this.#call('ack', this.#target.group, n)
  }

  /** Acknowledges several messages in one request. */
  acknowledgeAll(...n: readonly number[]): Promise<string> {
    return this.#call('batch', this.#target.group, ...n)
  }

  /** Changes the invisible time of a message. */
  changeInvisibleTime(n: number, invisibleMs: number): Promise<string> {
    return this.#call('hide', this.#target.group, n, invisibleMs)
  }

  close(): Promise<void> {
    return stop(this.#child)
  }

  /** Sends a command to the current leader, retrying while there is no leader. */
  async #call(verb: string, ...rest: readonly (string | number)[]): Promise<string> {
    let result = 'no leader'
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const address = await leaderAddress(this.#target.namesrv).catch(() => undefined)
      if (address !== undefined) {
        const response = new Promise<string>((resolve) => this.#waiting.push(resolve))
        this.#child.stdin?.write(`${[verb, address, ...rest].join(' ')}\n`)
        result = await response
        if (!result.startsWith('failed: ')) return result
      }
      await pause(200)
    }
    throw new Error(result)
  }
}
