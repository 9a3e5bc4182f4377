/**
 * `node faulty-broker.js -c FILE [--faults JSON] [--keep-back]`: one broker node as `raftmq broker` starts it, on a disk
 * that can be broken, and that keeps back what was not synced if told so. Over the IPC channel
 * `{"type":"disk","faults":[…]}` replaces its faults; the same message comes back once they hold.
 */
import { parseArgs } from 'node:util'
import { readBrokerOptions } from '../../broker/config/options.ts'
import { runBrokerProcess } from '../../host/broker-process.ts'
import { thisMachine } from '../../host/machine.ts'
import { readPropertiesFile } from '../../host/properties-file.ts'
import { systemClock } from '../../lib/clock.ts'
import { type DiskFault, isDiskMessage } from '../faults/faulty-disk.ts'
import { machineDisk } from '../faults/machine-disk.ts'

const { values } = parseArgs({
  options: { config: { type: 'string', short: 'c' }, faults: { type: 'string' }, 'keep-back': { type: 'boolean' } },
})
const keepsBack = values['keep-back'] === true
const disk = machineDisk({ clock: systemClock, keepsBack })
// Whoever experiments writes the list as this type.
const atFirst: readonly DiskFault[] = JSON.parse(values.faults ?? '[]')
disk.set(atFirst)
process.on('message', (message: unknown) => {
  if (!isDiskMessage(message)) return
  disk.set(message.faults)
  process.send?.(message)
})
const properties = readPropertiesFile(values.config ?? '', () => true)
// A node whose unsynced writes are gone ran on a machine that lost its power: it comes back on one that was started since.
const power = keepsBack ? { bootId: () => `${process.pid}-${systemClock.nowMs()}` } : {}
await runBrokerProcess(readBrokerOptions(properties, thisMachine()), {
  verbose: false,
  machine: { fileSystem: disk, ...power },
})
