/**
 * Lets the owner of a `raftmq broker` process inject faults, and record traffic. `raftmq up`, `raftmq compare` and the
 * Compose cluster preload this module with `node --import`. Nothing imports it, so no broker setting, request or port
 * can enable it.
 */
import { existsSync, readFileSync } from 'node:fs'
import { setMachineOverrides } from '../../process/machine-overrides.ts'
import { systemClock } from '../../lib/clock.ts'
import { RecordingWriter } from '../recording/files.ts'
import { Recorder } from '../recording/recorder.ts'
import { FaultyMachine } from './faulty-machine.ts'
import {
  AGENT_SETTINGS,
  type AgentSettings,
  CONTROL_SIGNAL,
  isFaultsMessage,
  isSimulated,
  type NodeFaults,
  simulate,
  SIMULATIONS,
} from './node-faults.ts'
import { preciseClock } from './precise-clock.ts'
import { responsesWritten } from './thread-agent.ts'

/** A frozen process whose kill never comes ends by itself after this long. */
const MAX_FROZEN_MS = 30_000

// Written by `withFaultAgent`, or in deploy/compose.
const settings: AgentSettings = JSON.parse(process.env[AGENT_SETTINGS] ?? '')
const { bootFile, controlFile, recording } = settings
const discardUnsynced = settings.disk === 'write-back'
const disk =
  settings.disk === 'plain'
    ? undefined
    : (await import('./machine-disk.ts')).machineDisk({ clock: preciseClock, discardUnsynced })
const machine = new FaultyMachine({ clock: preciseClock, disk, bootFile, recording })
const recorder =
  recording === undefined ? undefined : new Recorder(new RecordingWriter(recording), machine.parts.clientTap)
/** With these disks, every end of a process is a power loss. */
const isAlwaysRebooted = discardUnsynced || settings.disk === 'external'
let current: NodeFaults = {}

function apply(faults: NodeFaults): void {
  current = faults
  machine.set(faults)
}

/** Applies the fault that the file names, or none. */
async function applyNamedIn(file: string): Promise<void> {
  const name = existsSync(file) ? readFileSync(file, 'utf8').trim() : ''
  if (!isSimulated(name)) return apply({})
  await simulate(name, systemClock, apply)
  if (SIMULATIONS[name].steps === undefined) return
  // Process 1 of a container cannot kill itself, and `docker kill` takes an unknown time. So the process freezes on
  // time.
  void machine.threads.freeze()
  freeze()
}

/** Resolves when every recorded response has been written, after which none is. */
async function fallSilent(): Promise<void> {
  recorder?.mute()
  // A thread may write the responses of another, so none stands still before all are mute.
  await Promise.all([machine.threads.mute(), responsesWritten(systemClock)])
  await machine.threads.freeze()
}

function freeze(): never {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, MAX_FROZEN_MS)
  process.exit(1)
}

apply(settings.faults)
setMachineOverrides(() => {
  process.on('message', (message: unknown) => {
    if (!isFaultsMessage(message)) return
    if (message.faults.isFrozen === true) return void fallSilent().then(() => process.send?.(message, freeze))
    apply(message.faults)
    process.send?.(message, () => {})
  })
  if (controlFile !== undefined) process.on(`SIG${CONTROL_SIGNAL}`, () => void applyNamedIn(controlFile))
  // When the parent disconnects, no one is left to end a partition or a stall, which would delay the shutdown.
  process.on('disconnect', () => apply({ disk: current.disk?.filter(({ hangs }) => hangs !== true) ?? [] }))
  return {
    ...machine.parts,
    ...(recorder && { clientTap: recorder }),
    ...(isAlwaysRebooted && { bootId: () => `${process.pid}-${systemClock.nowMs()}` }),
  }
})
