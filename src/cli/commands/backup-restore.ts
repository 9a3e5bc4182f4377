import type { Command } from 'commander'
import type { BrokerOptions } from '../../broker/config/options.ts'
import { formatAddress } from '../../broker/config/options-values.ts'
import { machineOverrides } from '../../process/machine-overrides.ts'
import { type VerifiedBackup, verifyBackup } from '../../tools/backup/backup-file.ts'
import { backupErrors } from '../../tools/backup/errors.ts'
import { checkSupported, restoreBackup } from '../../tools/backup/restore-backup.ts'
import { loadBrokerConfiguration } from '../../process/broker-configuration.ts'
import { systemRandom } from '../../lib/prng.ts'
import { acceptsConnections } from '../support/accepts-connections.ts'
import { type PassphraseFlags, passphraseOf, passphraseOption } from '../support/backup-passphrase.ts'
import { type ClientIo, jsonOption, reportChange, stderrLog } from '../support/client-io.ts'
import { byteProgress } from '../support/progress.ts'

interface RestoreFlags extends PassphraseFlags {
  readonly configFile?: string
  readonly check?: boolean
  readonly json?: boolean
}

export function addRestoreCommand(parent: Command, io: ClientIo): void {
  parent
    .command('restore <file>')
    .summary('restore a backup into an empty node, or verify it')
    .description(
      'Restore a backup into the empty data directory of a stopped node. Run it with the same file on every node of the new group, and then start them.',
    )
    .option('-c, --config-file <file>', "the node's broker.properties, as for raftmq broker")
    .option('--check', 'only verify the backup')
    .addOption(passphraseOption('file with the passphrase of an encrypted backup'))
    .addOption(jsonOption())
    .action((path: string, flags: RestoreFlags) => (flags.check === true ? check : restore)(path, flags, io))
}

const describe = ({ broker, index, featureLevel, createdMs }: VerifiedBackup): string =>
  `${broker} at commit index ${index} and feature level ${featureLevel}, taken ${new Date(createdMs).toISOString()}`

async function check(path: string, flags: RestoreFlags, io: ClientIo): Promise<void> {
  const backup = await verifyBackup({ path, passphrase: await passphraseOf(flags, io) }, byteProgress(io)('verifying'))
  checkSupported(path, backup, machineOverrides())
  const line = `${path} is a valid backup of ${describe(backup)}`
  await reportChange(io, flags, line, { command: 'backup restore --check', file: path, ...backup })
}

async function restore(path: string, flags: RestoreFlags, io: ClientIo): Promise<void> {
  const { options } = await loadBrokerConfiguration({ configFile: flags.configFile })
  const passphrase = await passphraseOf(flags, io)
  await checkPeersStopped(options, io)
  const { moreFeatures } = machineOverrides()
  const parts = { moreFeatures, log: stderrLog(io), clock: io.clock, random: systemRandom, pid: process.pid }
  const backup = await restoreBackup({
    path,
    passphrase,
    options,
    parts,
    signal: io.interrupted(),
    progress: byteProgress(io),
  })
  const { nodeId: node, storePathRootDir: dir, peers } = options
  const next =
    peers.length > 1 ? 'restore the other nodes from the same file, then start them all' : 'you can now start it'
  const line = `restored ${describe(backup)}, as node ${node} in ${dir}; ${next}`
  await reportChange(io, flags, line, { command: 'backup restore', file: path, node, dir, ...backup })
}

/** A node restored into a running group would vote without entries that it has acknowledged. */
async function checkPeersStopped({ dialPeers, nodeId }: BrokerOptions, { clock }: ClientIo): Promise<void> {
  const others = dialPeers.filter(({ id }) => id !== nodeId)
  const areRunning = await Promise.all(others.map((peer) => acceptsConnections(peer, clock)))
  const running = others.find((_, at) => areRunning[at])
  if (running === undefined) return
  throw backupErrors.create(
    'BACKUP_REFUSED',
    `${running.id} is running at ${formatAddress(running)}: stop all nodes before restoring the group. To replace only ` +
      `${nodeId}, start it with an empty directory instead`,
  )
}
