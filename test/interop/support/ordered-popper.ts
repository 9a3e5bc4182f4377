/** Controls a JVM that issues ordered POP requests through the stock client (java/OrderedPop.java). */
import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { linesOf, startJava, stop } from '../../../testkit/java/jvm.ts'
import { programClassPath } from '../../../testkit/java/maven.ts'
import { javaSources } from '../../../testkit/paths.ts'
import { leaderAddress } from './raftmq.ts'
import { pause } from './scenario.ts'

export interface PopPlace {
  readonly namesrv: string
  readonly topic: string
  readonly group: string
}

const ATTEMPTS = 100
const INVISIBLE_MS = 60_000

export class OrderedPopper {
  readonly #child: ChildProcess
  readonly #place: PopPlace
  readonly #waiting: ((line: string) => void)[] = []

  private constructor(child: ChildProcess, place: PopPlace) {
    this.#child = child
    this.#place = place
    linesOf(child, (line) => this.#waiting.shift()?.(line))
  }

  static async start(place: PopPlace): Promise<OrderedPopper> {
    const classPath = await programClassPath('client-5.5', join(javaSources, 'OrderedPop.java'))
    return new OrderedPopper(startJava({ classPath, main: 'OrderedPop' }), place)
  }

  /**
   * Pops from queue 0. Resolves with `N body redeliveries` per message, or RocketMQ's POP status if there is no
   * message.
   */
  pop(max: number): Promise<string> {
    const { topic, group } = this.#place
    return this.#says('pop', topic, group, 0, max, INVISIBLE_MS)
  }

  /** `n` is the zero-based position among all messages popped so far. */
  acknowledge(n: number): Promise<string> {
    return this.#says('ack', this.#place.group, n)
  }

  /** Acknowledges several messages in one request. */
  acknowledgeAll(...n: readonly number[]): Promise<string> {
    return this.#says('batch', this.#place.group, ...n)
  }

  /** Changes the invisible time of a message. */
  hide(n: number, invisibleMs: number): Promise<string> {
    return this.#says('hide', this.#place.group, n, invisibleMs)
  }

  close(): Promise<void> {
    return stop(this.#child)
  }

  /** Sends a command to the current leader, retrying while there is no leader. */
  async #says(verb: string, ...rest: readonly (string | number)[]): Promise<string> {
    let said = 'no leader'
    for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
      const address = await leaderAddress(this.#place.namesrv).catch(() => undefined)
      if (address !== undefined) {
        const answer = new Promise<string>((resolve) => this.#waiting.push(resolve))
        this.#child.stdin?.write(`${[verb, address, ...rest].join(' ')}\n`)
        said = await answer
        if (!said.startsWith('failed: ')) return said
      }
      await pause(200)
    }
    throw new Error(said)
  }
}
