/** The command registry. Only the requested command is loaded, which keeps startup fast. */
import { Command, Help, type CommanderError } from 'commander'
import { USAGE_EXIT_CODE } from './support/arguments.ts'

interface Entry {
  readonly summary: string
  /** Imports the module that registers the command. */
  readonly load: () => Promise<{ readonly register: (program: Command) => void }>
}

const entries: Readonly<Record<string, Entry>> = {
  up: {
    summary: 'start a local cluster',
    load: () => import('./commands/up.ts'),
  },
  namesrv: { summary: 'start a name server', load: () => import('./commands/namesrv.ts') },
  broker: {
    summary: 'start a broker node',
    load: () => import('./commands/broker.ts'),
  },
  proxy: { summary: 'start a proxy for gRPC and remoting clients', load: () => import('./commands/proxy.ts') },
  init: { summary: 'write a secured configuration for each host', load: () => import('./commands/init.ts') },
  doctor: { summary: 'check a cluster and suggest fixes', load: () => import('./commands/doctor.ts') },
  console: { summary: 'serve the web console and the HTTP API', load: () => import('./commands/console.ts') },
  produce: { summary: 'send messages to a topic', load: () => import('./commands/produce.ts') },
  consume: { summary: 'print messages from a topic', load: () => import('./commands/consume.ts') },
  status: { summary: 'show the health of broker groups and nodes', load: () => import('./commands/status.ts') },
  topic: { summary: 'manage topics', load: () => import('./commands/topic.ts') },
  group: {
    summary: 'manage consumer groups and offsets',
    load: () => import('./commands/group.ts'),
  },
  filter: { summary: 'manage the script filters of consumer groups', load: () => import('./commands/filter.ts') },
  quota: {
    summary: 'manage the quotas of users, topics and consumer groups',
    load: () => import('./commands/quota.ts'),
  },
  message: {
    summary: 'look up messages by ID, key, tag or offset',
    load: () => import('./commands/message.ts'),
  },
  usage: {
    summary: 'show memory budgets, and list or delete what clients have created',
    load: () => import('./commands/usage.ts'),
  },
  queue: { summary: 'inspect consume queue entries', load: () => import('./commands/queue.ts') },
  dlq: {
    summary: 'list or resend dead-letter messages',
    load: () => import('./commands/dlq.ts'),
  },
  stats: {
    summary: 'show message rates and consumer lag',
    load: () => import('./commands/stats.ts'),
  },
  probe: {
    summary: 'send test messages and report their latency',
    load: () => import('./commands/probe.ts'),
  },
  producers: { summary: 'list connected producers', load: () => import('./commands/producers.ts') },
  config: {
    summary: 'show or change broker and name server settings',
    load: () => import('./commands/config.ts'),
  },
  user: {
    summary: 'manage users',
    load: () => import('./commands/user.ts'),
  },
  acl: {
    summary: 'manage access control rules',
    load: () => import('./commands/acl.ts'),
  },
  kv: {
    summary: 'manage name server key-value configuration',
    load: () => import('./commands/kv.ts'),
  },
  permission: {
    summary: 'revoke or restore writes to a broker group',
    load: () => import('./commands/permission.ts'),
  },
  export: {
    summary: 'export topics, groups and offsets as RocketMQ files',
    load: () => import('./commands/export.ts'),
  },
  import: {
    summary: 'import topics, groups and offsets from RocketMQ',
    load: () => import('./commands/import.ts'),
  },
  clean: { summary: 'delete expired data now', load: () => import('./commands/clean.ts') },
  mode: {
    summary: 'show or change the flush and replication modes',
    load: () => import('./commands/mode.ts'),
  },
  lost: {
    summary: 'list or resend messages lost in a failover',
    load: () => import('./commands/lost.ts'),
  },
  backup: { summary: 'back up a running broker group to a file', load: () => import('./commands/backup.ts') },
  restore: { summary: 'restore a backup into an empty node', load: () => import('./commands/restore.ts') },
  recover: {
    summary: 'recover a group after permanent node loss',
    load: () => import('./commands/recover.ts'),
  },
  'transfer-leader': {
    summary: 'transfer leadership to another node',
    load: () => import('./commands/transfer-leader.ts'),
  },
  member: {
    summary: 'manage the members of a broker group',
    load: () => import('./commands/member.ts'),
  },
  bench: { summary: 'benchmark sending or consuming', load: () => import('./commands/bench.ts') },
  compare: {
    summary: 'compare the speed and durability of all modes',
    load: () => import('./commands/compare.ts'),
  },
  verify: {
    summary: 'check a cluster for message loss while you inject faults',
    load: () => import('./commands/verify.ts'),
  },
}

/** Whether commander rejected the command line: an unknown command or option, or an invalid or missing value. */
function isUsageError({ code, exitCode }: CommanderError): boolean {
  return exitCode !== 0 && code !== 'commander.error'
}

/** Builds the program. Only the command named in `argv` is loaded; the others are placeholders for the help text. */
export async function buildProgram(argv: readonly string[], version: string): Promise<Command> {
  const program = new Command('raftmq')
    .description('A RocketMQ-compatible message broker with Raft replication')
    .version(version, '-V, --version')
    .option('--verbose', 'enable debug logging and print stack traces')
    .helpCommand('help [command]', 'display help for a command')
    .exitOverride((end) => process.exit(isUsageError(end) ? USAGE_EXIT_CODE : end.exitCode))
    .enablePositionalOptions()
    .addHelpText(
      'after',
      '\nQuick start:\n  raftmq up\n  raftmq produce -t demo hello\n  raftmq consume -t demo\n\nEnvironment variables:\n  NAMESRV_ADDR            default for --namesrv' +
        '\n  RAFTMQ_TLS_CA           CA certificate file; enables TLS\n  RAFTMQ_ACCESS_KEY       user name\n  RAFTMQ_SECRET_KEY       password (prompted for if not set)' +
        '\n  RAFTMQ_SECRET_KEY_FILE  password file, or "-" for standard input' +
        '\n  RAFTMQ_<SERVER>_<KEY>   any server setting, such as RAFTMQ_BROKER_LISTEN_PORT' +
        '\nSee docs/operations/security.md, tls.md and deployment.md.',
    )
    .showHelpAfterError('(run raftmq --help for usage)')
    .configureHelp({
      optionDescription: (option) => `${new Help().optionDescription(option)}${option.mandatory ? ' (required)' : ''}`,
    })
  const requested = requestedCommand(argv)
  for (const [name, { summary, load }] of Object.entries(entries)) {
    if (name === requested) (await load()).register(program)
    else program.command(name).description(summary)
    program.commands.at(-1)?.summary(summary)
  }
  for (const command of program.commands) if (command.name() === requested) setUsageHint(command, `raftmq ${requested}`)
  if (requested !== undefined && requested !== 'help' && !Object.hasOwn(entries, requested) && isHelp(argv)) {
    program.error(`error: unknown command '${requested}'`, { exitCode: USAGE_EXIT_CODE })
  }
  return program
}

/** Moves `--verbose` to the front, because commander accepts global options only before the subcommand. */
export function verboseFirst(argv: readonly string[]): readonly string[] {
  const others = argv.filter((arg) => arg !== '--verbose')
  return others.length === argv.length ? argv : ['--verbose', ...others]
}

const PROXY_FLAGS = { pc: 'proxyConfigPath', pm: 'proxyMode', bc: 'brokerConfigPath' }
const COMMON_FLAGS = { h: 'help', n: 'namesrvAddr' }
/** The short and long flags of RocketMQ's mqnamesrv, mqbroker and mqproxy. */
const STOCK_FLAGS: ReadonlyMap<string, Readonly<Record<string, string>>> = new Map(
  Object.entries({
    namesrv: { ...COMMON_FLAGS, c: 'configFile', p: 'printConfigItem' },
    broker: { ...COMMON_FLAGS, ...PROXY_FLAGS, c: 'configFile', p: 'printConfigItem', m: 'printImportantConfig' },
    proxy: { ...COMMON_FLAGS, ...PROXY_FLAGS, c: 'proxyConfigPath' },
  }),
)

/**
 * Rewrites the forms that RocketMQ's parser (Commons CLI) accepts and commander would misread: `-pc`, `-n=value`,
 * `-namesrvAddr` and abbreviations such as `--namesrv`.
 */
export function withLongFlags(argv: readonly string[]): readonly string[] {
  const flags = STOCK_FLAGS.get(requestedCommand(argv) ?? '')
  if (flags === undefined) return argv
  return argv.map((arg) => {
    const [, name, value = ''] = /^--?([a-z]+)(=.*)?$/is.exec(arg) ?? []
    if (name !== undefined && (name.length > 1 || value !== '')) {
      const matches = Object.hasOwn(flags, name)
        ? [flags[name]]
        : [...new Set(Object.values(flags))].filter((long) => long.startsWith(name))
      if (matches.length === 1) return `--${matches[0]}${value}`
    }
    // Read as combined flags, `-pcfile` would print the configuration and exit successfully. This makes it an error.
    return /^-[pmh]./.test(arg) ? `-${arg}` : arg
  })
}

/** Makes usage errors point to the help of the subcommand that failed. */
function setUsageHint(command: Command, path: string): void {
  command.showHelpAfterError(`(run ${path} --help for usage)`)
  for (const child of command.commands) setUsageHint(child, `${path} ${child.name()}`)
}

function isHelp(argv: readonly string[]): boolean {
  return argv.find((arg) => !arg.startsWith('-')) === 'help'
}

/** The command name: the first argument that is not an option, or X in `help X`. */
function requestedCommand(argv: readonly string[]): string | undefined {
  const positionals = argv.filter((arg) => !arg.startsWith('-'))
  return positionals[0] === 'help' ? positionals[1] : positionals[0]
}
