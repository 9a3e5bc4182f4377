/** The part of `FaultyThreads` that runs on each I/O thread. Its orders arrive in sequence with the responses. */
import { afterPoll, type Clock } from '../../lib/clock.ts'
import { notice } from '../../net/threads/channel.ts'
import type { MainThread } from '../../net/threads/main-thread.ts'
import type { ThreadParts } from '../../server/running-broker.ts'
import { RecordingWriter } from '../recording/files.ts'
import { Recorder } from '../recording/recorder.ts'
import { FaultyNetwork, type NetworkFaults } from './faulty-network.ts'
import { NodeTap } from './node-tap.ts'

export const THREAD_AGENT_URL = import.meta.url

export interface ThreadAgentData {
  /** A shared word, which is 1 while the node is paused. */
  readonly paused: Int32Array
  /** See `NodeTap.shared`. */
  readonly tap: Int32Array
  /** See `AgentSettings`. */
  readonly recording: string | undefined
}

export const ToAgent = {
  /** The thread first stands still for as long as the node is paused. */
  network: notice<[faults: NetworkFaults]>('fault.network'),
  /** See `Recorder.mute`. */
  mute: notice('fault.mute'),
  freeze: notice('fault.freeze'),
  crash: notice('fault.crash'),
  hang: notice('fault.hang'),
} as const

/** Confirms `mute` or `freeze`, once the responses so far are written. */
export const WRITTEN = notice('fault.written')

/** Gateways write their responses at the end of a turn, and HTTP/2 in the next one. */
export const responsesWritten = (clock: Clock): Promise<void> =>
  new Promise((resolve) => afterPoll(clock, () => afterPoll(clock, resolve)))

/** See `AgentModule`. */
export function attachThreadAgent({ channel, clock }: MainThread, data: ThreadAgentData): ThreadParts {
  const network = new FaultyNetwork(clock)
  const tap = new NodeTap(clock, data.tap)
  const recorder = data.recording === undefined ? undefined : new Recorder(new RecordingWriter(data.recording), tap)
  const confirm = async (): Promise<void> => {
    await responsesWritten(clock)
    channel.send(WRITTEN, [])
    channel.publish()
  }
  channel.on(ToAgent.network, ([faults]) => {
    Atomics.wait(data.paused, 0, 1)
    network.set(faults)
  })
  channel.on(ToAgent.mute, () => {
    recorder?.mute()
    void confirm()
  })
  channel.on(ToAgent.freeze, () => void confirm().then(hang))
  channel.on(ToAgent.crash, () => {
    throw new Error('injected fault: an I/O thread crashes')
  })
  channel.on(ToAgent.hang, hang)
  return { wrapSockets: network.wrap, clientTap: recorder ?? tap }
}

/** Until the thread is terminated. */
function hang(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
}
