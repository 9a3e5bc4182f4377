import { existsSync } from 'node:fs'
import { type Command, Option } from 'commander'
import { sleep, withKeepAlive } from '../../../lib/clock.ts'
import { matching } from '../../../lib/value-types.ts'
import { CHECK_INTERVAL_MS } from '../../../net/tls/certificate-files.ts'
import { expiryMsOf, isIssuedBy, subjectOf } from '../../../net/tls/chain.ts'
import { EXPIRY_WARNING_MS } from '../../../net/tls/status.ts'
import { CA_DAYS, CERTIFICATE_DAYS, DAY_MS, missingExtensions, namesOf } from '../../../tools/certificates/authority.ts'
import { CertificateDirectory, type Holder, readCertificates } from '../../../tools/certificates/directory.ts'
import { certificateErrors } from '../../../tools/certificates/errors.ts'
import { Rotation, type Servers } from '../../../tools/certificates/rotation.ts'
import { queryServers } from '../../../tools/certificates/servers.ts'
import { argument, directoryArgument, integerArgument, usageError } from '../../support/arguments.ts'
import {
  type ClientIo,
  formatTable,
  jsonOption,
  namesrvOption,
  print,
  printJson,
  printStatus,
  processIo,
  printReport,
} from '../../support/client-io.ts'
import { certificateNamesArgument, hostArgument } from '../../support/host-arguments.ts'

interface CertFlags {
  readonly dir: string
  readonly json?: boolean
  readonly days: number
  readonly host?: string
  readonly client?: string
  readonly names?: readonly string[]
  readonly addNames?: readonly string[]
  readonly newKey?: boolean
  readonly namesrv: string
  readonly force?: boolean
}

/** What a command changed, and what the operator does next. */
interface Outcome {
  readonly files: readonly string[]
  readonly next: readonly string[]
}

type Action = (directory: CertificateDirectory, flags: CertFlags & { readonly nowMs: number }) => Promise<Outcome>

const clientArgument = argument(
  matching(/^[A-Za-z0-9][\w.@-]{0,63}$/, 'a name of at most 64 letters, digits, ".", "_", "@" and "-"'),
)
const RELOAD = 'Servers reload the files within a second.'

const add = (parent: Command, name: string, description: string): Command =>
  parent
    .command(name)
    .description(description)
    .option('--dir <dir>', 'directory with the CA and the certificates', directoryArgument, 'raftmq-config')
    .addOption(jsonOption())

const days = (fallback: number): Option =>
  new Option('--days <n>', 'validity period').argParser(integerArgument(1, 36_500)).default(fallback)

const withHolder = (command: Command): Command =>
  command
    .addOption(new Option('--host <host>', 'a host that runs servers').argParser(hostArgument).conflicts('client'))
    .option('--client <name>', 'a client', clientArgument)
    .addOption(days(CERTIFICATE_DAYS))

const withCheck = (command: Command): Command =>
  command.addOption(namesrvOption()).option('--force', 'do not check the running servers')

export function register(program: Command, io: ClientIo = processIo()): void {
  const cert = program
    .command('cert')
    .description(
      'Manage the certificates in the output directory of "raftmq init", or in a directory with ca.pem and ca.key. The commands ' +
        'say which files to copy where. They never overwrite or delete a key, and servers need no restart.',
    )
  const change = (parent: Command, name: string, description: string, action: Action): Command =>
    add(parent, name, description).action((flags: CertFlags) => run(action, flags, io))
  const servers = ({ force, namesrv }: CertFlags): Servers =>
    force === true
      ? undefined
      : async () => {
          // A script may have installed the files just now.
          await withKeepAlive(io.clock, () => sleep(io.clock, CHECK_INTERVAL_MS))
          return queryServers({ namesrv, clock: io.clock, ...io.connectionOptions })
        }

  add(cert, 'show', 'list the certificates, their expiry and the next step of a rotation').action((flags: CertFlags) =>
    show(flags, io),
  )
  change(cert, 'create-ca', 'create a CA for a cluster that has none', async (directory, flags) => {
    await directory.createAuthority(flags)
    return { files: [directory.trustPath], next: ['Run "raftmq cert issue --host HOST" for each host.'] }
  }).addOption(days(CA_DAYS))
  const issue: Command = change(
    cert,
    'issue',
    'create a key and a certificate for a host or a client',
    async (directory, flags) => {
      const holder = selected(directory, flags) ?? usageError(issue, 'either --host or --client is required')
      const files = await directory.issue(holder, flags.names ?? [], flags)
      return { files, next: [`Copy these files to ${holder.name}, readable only by the account that uses them.`] }
    },
  )
  withHolder(issue).option('--names <hosts>', 'more names, such as a load balancer', certificateNamesArgument)
  withHolder(change(cert, 'renew', 'renew all certificates, or one, keeping their keys and names', renew))
    .option('--add-names <hosts>', 'add these names to the certificates of hosts', certificateNamesArgument)
    .option('--new-key', 'create new keys, and move the old ones to the directory "retired"')

  const rotate = cert
    .command('rotate-ca')
    .description('replace the CA without downtime, in three steps; each can be repeated after an interruption')
  change(rotate, 'trust', 'step 1: create a new CA and add it to every ca.pem', async (directory, flags) => ({
    files: await new Rotation(directory).trust(flags),
    next: [
      `Install each host's ca.pem on that host. ${RELOAD}`,
      `Give ${directory.trustPath}, which has both CAs, to every client that verifies servers.`,
      'Then run "raftmq cert rotate-ca reissue".',
    ],
  })).addOption(days(CA_DAYS))
  withCheck(
    change(
      rotate,
      'reissue',
      'step 2: once all servers trust the new CA, reissue all certificates',
      async (directory, flags) => ({
        files: await new Rotation(directory).reissue(flags, servers(flags)),
        next: [
          'Proxies, consoles and clients were not checked: make sure that they have the ca.pem with both CAs.',
          `Install each host's node.pem on that host, and each client's client.pem on that client. ${RELOAD}`,
          'Then run "raftmq cert rotate-ca finish".',
        ],
      }),
    ),
  ).addOption(days(CERTIFICATE_DAYS))
  withCheck(
    change(
      rotate,
      'finish',
      'step 3: once all servers use the new certificates, drop the old CA',
      async (directory, flags) => ({
        files: await new Rotation(directory).finish(servers(flags)),
        next: [
          'Proxies, consoles and clients were not checked: make sure that they use their new certificates.',
          `Install each host's ca.pem on that host, and give ${directory.trustPath} to the clients. That completes the rotation.`,
        ],
      }),
    ),
  )
}

function selected(directory: CertificateDirectory, { host, client }: CertFlags): Holder | undefined {
  if (host !== undefined) return directory.holder('node', host)
  return client === undefined ? undefined : directory.holder('client', client)
}

const renew: Action = async (directory, flags) => {
  const authority = directory.authority()
  const one = selected(directory, flags)
  const all = directory.holders().filter(({ usage }) => flags.addNames === undefined || usage === 'node')
  const holders = one === undefined ? all : [one].filter(({ certPath }) => existsSync(certPath))
  if (holders.length === 0) {
    const missing =
      one === undefined ? `${directory.root} has no certificate to renew` : `${one.certPath} does not exist`
    throw certificateErrors.create(
      'CERT_FILE',
      `${missing}: use "raftmq cert issue --host HOST" or "raftmq cert issue --client NAME"`,
    )
  }
  const files = await directory.renew(holders, flags, authority)
  return { files, next: [`Install each file on its host or client, in place of the old one. ${RELOAD}`] }
}

async function run(action: Action, flags: CertFlags, io: ClientIo): Promise<void> {
  const directory = new CertificateDirectory(flags.dir)
  const { files, next } = await action(directory, { ...flags, nowMs: io.clock.nowMs() })
  warnOfAuthority(directory, io)
  if (flags.json === true) return printJson(io, { files, next })
  const written = files.length === 0 ? ['No file needed a change.'] : files.map((path) => `Wrote ${path}`)
  await printReport(io, `${[...written, '', ...next].join('\n')}\n`)
}

function warnOfAuthority(directory: CertificateDirectory, io: ClientIo): void {
  if (existsSync(directory.newCaPath)) return
  const [ca] = directory.trusted()
  const missing = missingExtensions(ca)
  const warn = (problem: string): void =>
    printStatus(io, `warning: the CA ${subjectOf(ca)} ${problem}: replace it with "raftmq cert rotate-ca trust"`)
  if (missing.length > 0) warn(`lacks ${missing.join(' and ')}, so strict verifiers reject it`)
  if (expiryMsOf(ca) < io.clock.nowMs() + CERTIFICATE_DAYS * DAY_MS) {
    warn(`is valid only until ${ca.validTo}, and no certificate outlives it`)
  }
}

async function show({ dir, json = false }: CertFlags, io: ClientIo): Promise<void> {
  const directory = new CertificateDirectory(dir)
  const trusted = directory.trusted()
  const all = [
    ...trusted.map((certificate) => ({ kind: 'ca', file: directory.trustPath, certificate })),
    ...directory
      .holders()
      .map(({ usage, certPath }) => ({ kind: usage, file: certPath, certificate: readCertificates(certPath)[0] })),
  ]
  const certificates = all.map(({ kind, file, certificate }) => {
    const leftMs = expiryMsOf(certificate) - io.clock.nowMs()
    const issuer = trusted.find((ca) => isIssuedBy(certificate, ca))
    const problems = [
      ...(leftMs < 0 ? ['expired'] : []),
      ...(leftMs >= 0 && leftMs <= EXPIRY_WARNING_MS ? ['expires soon'] : []),
      ...(issuer === undefined && kind !== 'ca' ? ['untrusted'] : []),
    ]
    return {
      kind,
      file,
      subject: subjectOf(certificate),
      issuer: certificate.issuer.replaceAll('\n', ', '),
      names: namesOf(certificate),
      expiresAt: new Date(expiryMsOf(certificate)).toISOString(),
      daysLeft: Math.floor(leftMs / DAY_MS),
      fingerprint: certificate.fingerprint256,
      status: problems.join(', ') || 'ok',
    }
  })
  const nextStep = new Rotation(directory).nextStep ?? null
  warnOfAuthority(directory, io)
  if (json) return printJson(io, { certificates, nextStep })
  const rows = certificates.map(({ file, status, expiresAt, daysLeft, issuer, names, subject }) => [
    file,
    status,
    expiresAt.slice(0, 10),
    daysLeft,
    issuer,
    names.join(',') || subject,
  ])
  await print(io, formatTable(['file', 'status', 'expires', 'days left', 'issuer', 'names'], rows))
  if (nextStep !== null) {
    await printReport(io, `\nA CA rotation is in progress. Next: raftmq cert rotate-ca ${nextStep}\n`)
  }
}
