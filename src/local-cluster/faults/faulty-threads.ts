/** Injects faults into the I/O threads of one node, and into the connections that they own. */
import type { Notice } from '../../net/threads/channel.ts'
import type { IoThread } from '../../net/threads/io-thread.ts'
import type { ThreadAgent } from '../../net/threads/io-threads.ts'
import type { NetworkFaults } from './faulty-network.ts'
import type { ThreadFault } from './node-faults.ts'
import { THREAD_AGENT_URL, type ThreadAgentData, ToAgent, WRITTEN } from './thread-agent.ts'

export class FaultyThreads implements ThreadAgent {
  readonly module: { readonly url: string; readonly data: ThreadAgentData }
  /** Each with those who wait for its `WRITTEN`, in order. */
  readonly #threads = new Map<IoThread, (() => void)[]>()
  #network: NetworkFaults = {}
  #struck: ThreadFault | undefined

  constructor(data: Omit<ThreadAgentData, 'paused'>) {
    this.module = { url: THREAD_AGENT_URL, data: { ...data, paused: new Int32Array(new SharedArrayBuffer(4)) } }
  }

  onThread(thread: IoThread): void {
    const waiting = this.#threads.getOrInsert(thread, [])
    thread.channel.on(WRITTEN, () => waiting.shift()?.())
    void thread.ended.then(() => this.#threads.delete(thread))
    order(thread, ToAgent.network, [this.#network])
  }

  /** Replaces the faults. A pause stops the threads as SIGSTOP would, with their timers. */
  set(faults: { readonly network?: NetworkFaults; readonly threads?: ThreadFault }): void {
    const { network: { isPaused = false, ...network } = {}, threads: fault } = faults
    const { paused } = this.module.data
    const threads = [...this.#threads.keys()]
    this.#network = network
    Atomics.store(paused, 0, Number(isPaused))
    if (!isPaused) Atomics.notify(paused, 0)
    for (const thread of threads) order(thread, ToAgent.network, [network])
    if (fault !== undefined && fault !== this.#struck) {
      const busiest = threads.toSorted((a, b) => b.connections - a.connections)
      for (const thread of busiest.slice(0, fault.count)) order(thread, ToAgent[fault.action], [])
    }
    this.#struck = fault
  }

  /** Mutes the recorders of the threads. Resolves when they have passed on the responses that they have recorded. */
  mute(): Promise<unknown> {
    return this.#confirmed(ToAgent.mute)
  }

  /** Resolves when the threads have written the responses that they were given, and stand still for good. */
  freeze(): Promise<unknown> {
    return this.#confirmed(ToAgent.freeze)
  }

  #confirmed(notice: Notice<[]>): Promise<unknown> {
    const confirmations = Array.from(this.#threads, ([thread, waiting]) => {
      order(thread, notice, [])
      return Promise.race([new Promise<void>((resolve) => waiting.push(resolve)), thread.ended])
    })
    return Promise.all(confirmations)
  }
}

function order<Args extends readonly unknown[]>({ channel }: IoThread, notice: Notice<Args>, args: Args): void {
  channel.send(notice, args)
  // The turn of a node that is paused or frozen does not end.
  channel.publish()
}
