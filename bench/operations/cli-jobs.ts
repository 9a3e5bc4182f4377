/** The arguments with which each command is measured. Commands run in this process, so that its start is left out. */
import { writeFileSync } from 'node:fs'
import type { Command } from 'commander'
import { buildProgram } from '../../src/cli/program.ts'
import { present } from '../../src/lib/assert.ts'
import {
  BROKER,
  type Fixtures,
  type Job,
  KEY,
  LITE_READER,
  PASSWORD,
  range,
  READER,
  SCRIPT,
  SPARE,
  USER,
  WIDE,
} from './fixtures.ts'

const ON = `--broker ${BROKER}`

/** A word that begins with `$` is made by `PLACEHOLDERS` before the command is timed. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  probe: '-t $topic --count 1',
  produce: '-t $topic $bodies',
  consume: '-t $topic -g $groupName --from first --count $size',
  'message show': `$id -t ${WIDE}`,
  'message get': `${ON} -t ${WIDE} --queue 0 --offset 0`,
  'message status': `${KEY} -t ${WIDE}`,
  'message trace': '$id',
  'message find': `-t ${WIDE} -k ${KEY}`,
  'message print': `-t ${WIDE} --count 1000000`,
  'dlq list': `-g ${READER}`,
  'dlq resend': '-g $letters',
  'topic create': '$topicName --queues $size',
  'topic set': '$topic --queues $size --yes',
  'topic spread': '$topic --yes',
  'topic list': '-l',
  'topic show': WIDE,
  'topic delete': '$topic --yes',
  'topic compact': '$compacted',
  'topic purge': '$topic --all --yes',
  'topic move': `$staticTopic --queue 0 --to-broker ${SPARE}`,
  'topic allocate': `${WIDE} --clients a,b`,
  'topic order': `$topic --set ${BROKER}:4 --yes`,
  'topic stats': '',
  'topic queue': `${ON} -t ${WIDE} --queue 0`,
  'group list': '',
  'group show': READER,
  'group create': '$groupName',
  'group delete': '$group --yes',
  'group reset': `$group -t ${WIDE} --to-last --yes`,
  'group skip': `$group ${ON} -t ${WIDE} --queue 0 --offset 0 --yes`,
  'group clone': `${READER} $group --yes`,
  'group clients': '$member',
  'group lag': '',
  'group keys': LITE_READER,
  'group config': `${READER} ${ON}`,
  'group set': '$group retryMaxTimes=3',
  'group mode': `$group -t ${WIDE} --mode pop`,
  'group filter set': '$group $script',
  'group filter show': '$filtered',
  'group filter list': '',
  'group filter delete': '$filtered --yes',
  'group producers': '',
  'user list': '',
  'user show': USER,
  'user create': '$name --password-file $passwordFile',
  'user set': '$user --disable',
  'user delete': '$user --yes',
  'acl list': '',
  'acl show': USER,
  'acl set': '$user Topic:other --actions Pub',
  'acl delete': '$user Topic:topic0 --yes',
  audit: '',
  'quota set': 'topic $name --messages-per-second 1',
  'quota list': '',
  'quota delete': 'topic $quota --yes',
  'usage show': '',
  'usage list': `topics ${ON}`,
  'usage delete': `topics $topics ${ON} --yes`,
  status: '',
  doctor: '',
  'cluster list': '',
  'cluster move-metadata': '--to-broker $metadataTarget --yes',
  'cluster rebalance': '-t $staticTopic --yes',
  'cluster drain': '$drainable --yes --force',
  'cluster undrain': '$drained --yes',
  'cluster place': '',
  'config show': ON,
  'config set': `fileReservedTime=100 ${ON}`,
  'config kv list': 'bench',
  'config kv get': 'bench topic0',
  'config kv set': 'bench $name value --yes',
  'config kv delete': 'bench $pair --yes',
  'member list': '',
  'member transfer-leader': `${ON} --to-node $follower`,
  'mode show': '',
  'mode set': `${ON} --flush sync`,
  'upgrade status': '',
  'upgrade finalize': `${ON} --yes`,
  'tier status': '',
  clean: 'log --yes',
  call: `describeUpgrade ${ON}`,
  'backup create': `$path ${ON}`,
  'backup restore': '$backup -c $nodeFile',
  'backup list': '$backup',
  'backup verify': '$backup',
  'backup prune': '$backup --keep-days 1 --yes',
  'backup forget': `$backup ${ON} --yes`,
  'metadata export': `${ON} --dir $path`,
  'metadata import': `$files ${ON} --yes`,
  'mirror status': '',
}

function fileWith(f: Fixtures, text: string): string {
  const path = f.path()
  writeFileSync(path, text, { mode: 0o600 })
  return path
}

type Words = string | readonly string[]

const PLACEHOLDERS: Readonly<Record<string, (f: Fixtures) => Words | Promise<Words>>> = {
  $id: (f) => f.messageId,
  $size: (f) => String(f.size),
  $bodies: (f) => range(f.size).map(String),
  $script: () => SCRIPT,
  $name: (f) => f.name(),
  $path: (f) => f.path(),
  $topicName: (f) => f.topicName(),
  $groupName: (f) => f.groupName(),
  $topic: (f) => f.topic(),
  $compacted: (f) => f.topic({ cleanupPolicy: 'COMPACTION' }),
  $staticTopic: (f) => f.staticTopic(),
  $topics: (f) => f.emptyTopics(),
  $group: (f) => f.group(),
  $letters: (f) => f.letters(),
  $member: (f) => f.member(),
  $filtered: (f) => f.filtered(),
  $user: (f) => f.user(),
  $quota: (f) => f.quota(),
  $pair: (f) => f.pair(),
  $drainable: (f) => f.drainable(),
  $drained: (f) => f.drained(),
  $follower: (f) => f.follower(),
  $files: (f) => f.files().map(({ name }) => name),
  $passwordFile: (f) => fileWith(f, PASSWORD),
  $nodeFile: (f) => fileWith(f, `brokerName=${BROKER}\nstorePathRootDir=${f.path().replaceAll('\\', '/')}\n`),
  $metadataTarget(f) {
    f.afterwards(async () => (await prepared(f, ['cluster', 'move-metadata', '--to-broker', BROKER, '--yes']))())
    return SPARE
  },
  async $backup(f) {
    const path = f.path()
    await (await prepared(f, ['backup', 'create', path, '--incremental', '--broker', BROKER]))()
    return path
  },
}

/** Stands in for `Writable.write`, whose callback a command may wait for. */
function discard(...args: readonly unknown[]): boolean {
  const done = args.at(-1)
  if (typeof done === 'function') done()
  return true
}

/** Makes a usage error an exception. The program would end the process. */
function throwing(command: Command): void {
  command.exitOverride()
  for (const child of command.commands) throwing(child)
}

async function prepared(f: Fixtures, argv: readonly string[]): Promise<() => Promise<void>> {
  const program = await buildProgram(argv, '')
  throwing(program)
  return async () => {
    const { stdout, stderr, env } = process
    const { accessKey, secretKey } = f.credentials
    const signing = argv[0] === 'backup' && { RAFTMQ_ACCESS_KEY: accessKey, RAFTMQ_SECRET_KEY: secretKey }
    const listeners = new Set([...process.listeners('SIGINT'), ...process.listeners('SIGTERM')])
    stdout.write = discard
    stderr.write = discard
    process.env = { ...env, NAMESRV_ADDR: f.options.namesrv, ...signing }
    try {
      await program.parseAsync(argv, { from: 'user' })
    } finally {
      for (const stream of [stdout, stderr]) Reflect.deleteProperty(stream, 'write')
      process.env = env
      for (const signal of ['SIGINT', 'SIGTERM'] as const) {
        for (const listener of process.listeners(signal)) if (!listeners.has(listener)) process.off(signal, listener)
      }
    }
  }
}

const jobOf =
  (line: string): Job =>
  async (f) => {
    const argv: string[] = []
    for (const word of line.trim().split(' ')) {
      argv.push(...[word.startsWith('$') ? await present(PLACEHOLDERS[word], word)(f) : word].flat())
    }
    return prepared(f, argv)
  }

export const cliJobs: Readonly<Record<string, Job>> = Object.fromEntries(
  Object.entries(ARGUMENTS).map(([name, args]) => [name, jobOf(`${name} ${args}`)]),
)
