// Finds the tests of a subject: a layer or feature of the broker, a gateway, or another module of src/.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { root } from './steps.mjs'
import { testFiles } from './suites.mjs'

/** The words in the paths of a subject's other tests, which are named after a protocol, a command or a behavior. */
const RELATED = {
  admin: ['administration'],
  auth: ['access', 'authorization', 'permissions'],
  compaction: ['compacted'],
  consume: ['pull', 'offsets', 'added-queues', 'assignment'],
  deduplication: ['idempotent'],
  group: ['member', 'membership', 'leadership'],
  health: ['doctor'],
  jms: ['amqp', 'proxy-protocols', 'contract/writes'],
  limits: ['budgets'],
  maintenance: ['foundation/storage'],
  mqtt: ['proxy-protocols', 'contract/writes'],
  produce: ['send-message', 'send-many', 'reply', 'contract/writes'],
  'protocol-state': ['state-moves', 'holder-client'],
  schedule: ['scheduled', 'delays', 'timers'],
  stats: ['runtime-info'],
  transaction: ['transactions', 'transactional'],
  upgrade: ['formats'],
}

/** The tests in which a file can be about a feature of the broker, although no directory is named after it. */
const END_TO_END = /^test\/(broker|cluster|gateway|cli|sim|formats)\/(?!local-cluster|http-api)/

const directoriesIn = (path) =>
  readdirSync(join(root, path), { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? entry.name : []))

/**
 * Replaces the names at the start of `args` with the test files of those subjects. A name has no slash or dot, unlike a
 * path.
 */
export function expandSubjects(args) {
  const end = args.findIndex((arg) => arg.startsWith('-'))
  const leading = end < 0 ? args : args.slice(0, end)
  const files = leading.flatMap((arg) => (/[./\\]/.test(arg) ? arg : testsOf(arg)))
  return [...new Set(files), ...args.slice(leading.length)]
}

function testsOf(subject) {
  const layers = new Map(directoriesIn('src/broker').map((layer) => [layer, directoriesIn(`src/broker/${layer}`)]))
  const features = [...layers.values()].flat()
  const modules = [...directoriesIn('src'), ...directoriesIn('src/gateway')].filter((name) => !features.includes(name))
  if (![...layers.keys(), ...features, ...modules].includes(subject)) {
    const lines = [...new Map(layers).set('other modules', [...new Set(modules)])].map(
      ([name, parts]) => `  ${name}: ${parts.join(', ')}`,
    )
    throw new Error(
      `unknown test subject ${subject}; give a path, a layer, or a name from this list\n${lines.join('\n')}`,
    )
  }

  const words = (layers.get(subject) ?? (features.includes(subject) ? [subject] : [])).flatMap((feature) => [
    feature,
    ...(RELATED[feature] ?? []),
  ])
  const layerOf = (path) => [...layers.keys()].find((layer) => path.includes(`/${layer}/`))
  const ownLayer = layers.has(subject)
    ? subject
    : [...layers.keys()].find((layer) => layers.get(layer).includes(subject))
  // A file in the directory of another layer belongs to that layer, whatever its name.
  const isRelated = (path) =>
    END_TO_END.test(path) &&
    (layerOf(path) ?? ownLayer) === ownLayer &&
    words.some((word) => new RegExp(`[/-]${word}[/.-]`).test(path.replace(/^test\/cluster\//, '/')))
  const isInDirectory = (path) =>
    path.includes(`/${subject}/`) && ownLayer === (layers.has(subject) ? subject : undefined)

  const files = testFiles().filter((path) => isInDirectory(path) || isRelated(path))
  if (files.length === 0) {
    throw new Error(`${subject} has no tests of its own; run npm test -- ${ownLayer ?? 'gateway'}`)
  }
  return files
}
