/**
 * `node faulty-broker.js -c FILE --disk faulty|write-back --faults JSON`: `raftmq broker` on a disk with injectable faults.
 * The IPC message `{"type":"disk","faults":[…]}` replaces the faults and is echoed once they are in effect.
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
  options: { config: { type: 'string', short: 'c' }, faults: { type: 'string' }, disk: { type: 'string' } },
})
const discardUnsynced = values.disk === 'write-back'
const disk = machineDisk({ clock: systemClock, discardUnsynced })
const initialFaults: readonly DiskFault[] = JSON.parse(values.faults ?? '[]')
disk.set(initialFaults)
process.on('message', (message: unknown) => {
  if (!isDiskMessage(message)) return
  disk.set(message.faults)
  process.send?.(message)
})
const properties = readPropertiesFile(values.config ?? '', () => true)
// Losing unsynced writes models a power loss, so each process reports a new boot ID.
const power = discardUnsynced ? { bootId: () => `${process.pid}-${systemClock.nowMs()}` } : {}
await runBrokerProcess(readBrokerOptions(properties, thisMachine()), {
  verbose: false,
  machine: { fileSystem: disk, ...power },
})
