/** The command registry. Only the requested command is loaded, which keeps startup fast. */
import { Command, Help, type CommanderError } from 'commander'
import { USAGE_EXIT_CODE } from './support/arguments.ts'
import { runnableHints } from './support/hints.ts'

interface Entry {
  readonly summary: string
  /** Imports the module that registers the command. */
  readonly load: () => Promise<{ readonly register: (program: Command) => void }>
}

/** The commands by task, in the order of the help text. */
const tasks: Readonly<Record<string, Readonly<Record<string, Entry>>>> = {
  'Run servers': {
    up: { summary: 'start a local cluster', load: () => import('./commands/servers/up.ts') },
    init: {
      summary: 'write the configuration of a cluster, group or node',
      load: () => import('./commands/servers/init.ts'),
    },
    namesrv: { summary: 'start a name server', load: () => import('./commands/servers/namesrv.ts') },
    broker: { summary: 'start a broker node', load: () => import('./commands/servers/broker.ts') },
    proxy: {
      summary: 'start a proxy for gRPC and remoting clients',
      load: () => import('./commands/servers/proxy.ts'),
    },
    console: { summary: 'serve the web console and the HTTP API', load: () => import('./commands/servers/console.ts') },
  },
  'Test and measure': {
    verify: {
      summary: 'inject faults into a cluster, and check its messages and recovery',
      load: () => import('./commands/measure/verify.ts'),
    },
    fault: {
      summary: 'inject and heal a fault while your application runs',
      load: () => import('./commands/measure/fault.ts'),
    },
    compare: {
      summary: 'compare the speed and durability of all modes',
      load: () => import('./commands/measure/compare.ts'),
    },
    bench: { summary: 'benchmark sending or consuming', load: () => import('./commands/measure/bench.ts') },
    probe: {
      summary: 'send test messages and report their latency',
      load: () => import('./commands/measure/probe.ts'),
    },
  },
  'Work with messages': {
    produce: { summary: 'send messages to a topic', load: () => import('./commands/messages/produce.ts') },
    consume: { summary: 'print messages from a topic', load: () => import('./commands/messages/consume.ts') },
    message: {
      summary: 'look up messages by ID, key, tag or offset',
      load: () => import('./commands/messages/message.ts'),
    },
    dlq: { summary: 'list or resend dead-letter messages', load: () => import('./commands/messages/dlq.ts') },
    topic: {
      summary: 'manage topics, and show their rates and queues',
      load: () => import('./commands/messages/topic.ts'),
    },
    group: {
      summary: 'manage consumer groups, their offsets and filters',
      load: () => import('./commands/messages/group.ts'),
    },
  },
  'Control access and resources': {
    user: { summary: 'manage users', load: () => import('./commands/access/user.ts') },
    acl: { summary: 'manage access control rules', load: () => import('./commands/access/acl.ts') },
    audit: { summary: 'list administrative changes', load: () => import('./commands/access/audit.ts') },
    cert: {
      summary: 'issue and renew certificates, and rotate the CA',
      load: () => import('./commands/access/cert.ts'),
    },
    quota: {
      summary: 'manage the quotas of users, topics and consumer groups',
      load: () => import('./commands/access/quota.ts'),
    },
    usage: {
      summary: 'show memory budgets, and list or delete what clients have created',
      load: () => import('./commands/access/usage.ts'),
    },
  },
  'Operate a cluster': {
    status: {
      summary: 'show the health of broker groups and nodes',
      load: () => import('./commands/cluster/status.ts'),
    },
    doctor: { summary: 'check a cluster and suggest fixes', load: () => import('./commands/cluster/doctor.ts') },
    cluster: {
      summary: 'list broker groups, and move metadata and data between them',
      load: () => import('./commands/cluster/cluster.ts'),
    },
    config: {
      summary: 'show or change broker and name server settings',
      load: () => import('./commands/cluster/config.ts'),
    },
    member: {
      summary: 'manage the members and the leader of a broker group',
      load: () => import('./commands/cluster/member.ts'),
    },
    mode: {
      summary: 'show or change the flush and replication modes',
      load: () => import('./commands/cluster/mode.ts'),
    },
    upgrade: { summary: 'show or finalize a rolling upgrade', load: () => import('./commands/cluster/upgrade.ts') },
    tier: { summary: 'show the state of tiered storage', load: () => import('./commands/cluster/tier.ts') },
    clean: { summary: 'delete expired data now', load: () => import('./commands/cluster/clean.ts') },
    call: { summary: 'call a broker operation by name', load: () => import('./commands/cluster/call.ts') },
  },
  'Back up, migrate and recover': {
    backup: {
      summary: 'back up broker groups, and restore them to a chosen time',
      load: () => import('./commands/recovery/backup.ts'),
    },
    migrate: {
      summary: 'convert the store of a stopped RocketMQ broker',
      load: () => import('./commands/recovery/migrate.ts'),
    },
    metadata: {
      summary: 'export or import topics, groups and offsets as RocketMQ files',
      load: () => import('./commands/recovery/metadata.ts'),
    },
    mirror: {
      summary: 'copy topics from another cluster, and promote the copy',
      load: () => import('./commands/recovery/mirror.ts'),
    },
    lost: { summary: 'list or resend messages lost in a failover', load: () => import('./commands/recovery/lost.ts') },
    recover: {
      summary: 'recover a group after permanent node loss',
      load: () => import('./commands/recovery/recover.ts'),
    },
  },
  Help: {
    completion: { summary: 'print a shell completion script', load: () => import('./commands/completion.ts') },
  },
}

const DESCRIPTION = `A RocketMQ-compatible message broker with Raft replication

Deploy a three-node group, on this machine or on three others:
  raftmq up
  raftmq init --hosts HOST1,HOST2,HOST3
Kill the leader under load, and check every message:
  raftmq verify --fault kill-leader
Compare the flush and replication modes:
  raftmq compare --quick`

/** Whether commander rejected the command line: an unknown command or option, or an invalid or missing value. */
function isUsageError({ code, exitCode }: CommanderError): boolean {
  return exitCode !== 0 && code !== 'commander.error'
}

/** Builds the program. Only the command named in `argv` is loaded; the others are placeholders for the help text. */
export async function buildProgram(argv: readonly string[], version: string): Promise<Command> {
  const program = new Command('raftmq')
    .description(DESCRIPTION)
    .version(version, '-V, --version')
    .option('--verbose', 'enable debug logging and print stack traces')
    .commandsGroup('Help:')
    .helpCommand('help [command]', 'display help for a command')
    .exitOverride((end) => process.exit(isUsageError(end) ? USAGE_EXIT_CODE : end.exitCode))
    .configureOutput({
      writeOut: (text) => process.stdout.write(runnableHints(text)),
      writeErr: (text) => process.stderr.write(runnableHints(text)),
      // A surplus argument may be a password, and standard error often ends up in a log.
      outputError: (text, write) => write(text.replace(/^(error: too many arguments.*? but got \d+): .*/s, '$1.\n')),
    })
    .enablePositionalOptions()
    .addHelpText(
      'after',
      '\nSend and receive a message:\n  raftmq produce -t demo hello\n  raftmq consume -t demo\n\nEnvironment variables:\n  NAMESRV_ADDR            default for --namesrv' +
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
  // A completion script calls `complete -- WORDS`, which needs the command that is being typed.
  const loaded =
    requested === 'complete' ? ['completion', requestedCommand(argv.slice(argv.indexOf('--') + 1))] : [requested]
  for (const [task, entries] of Object.entries(tasks)) {
    for (const [name, { summary, load }] of Object.entries(entries)) {
      if (loaded.includes(name)) (await load()).register(program)
      else program.command(name).description(summary)
      program.commands
        .find((command) => command.name() === name)
        ?.summary(summary)
        .helpGroup(`${task}:`)
    }
  }
  const command = program.commands.find((candidate) => candidate.name() === requested)
  if (command !== undefined) setUsageHint(command, `raftmq ${requested}`)
  else if (requested !== undefined && requested !== 'help' && isHelp(argv)) {
    program.error(`error: unknown command '${requested}'`, { exitCode: USAGE_EXIT_CODE })
  }
  return program
}

/**
 * Moves `--verbose` to the front, because commander accepts global options only before the subcommand. The words after
 * `--` are not options.
 */
export function verboseFirst(argv: readonly string[]): readonly string[] {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length
  const others = argv.filter((arg, at) => arg !== '--verbose' || at > end)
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
