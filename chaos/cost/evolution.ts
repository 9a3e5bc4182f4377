/** Generates, mutates and shrinks inputs. */
import { present } from '../../src/lib/assert.ts'
import type { Random } from '../../src/lib/prng.ts'
import { chance, pick } from '../fuzz/mutations.ts'
import { type Action, pickWeighted } from './client.ts'
import type { Gene, Input, Item, Run, Step } from './genes.ts'
import { anyCount, anyNumber, anyRun, anySeed, Generator, weightOf } from './grammars.ts'
import { actions, roleOf } from './runner.ts'

const TIERED = '+reserve.time=8760'
const COMPACTED = '+cleanup.policy=COMPACTION'
const LITE = '+message.type=LITE'
const TOPIC_KINDS = [
  '',
  '',
  '',
  '',
  TIERED,
  COMPACTED,
  LITE,
  '+queue.type=BatchCQ',
  '+message.type=PRIORITY',
  '+message.type=FIFO',
  '+deduplication.window.ms=60000',
  '+retention.bytes=65536',
  `+queue.type=BatchCQ,${COMPACTED}`,
]
/** The kinds of topic that actions need. */
const NEEDED_KINDS = [
  [/compact/, COMPACTED],
  [/upload/, TIERED],
  [/ (ack|pop)_?lite/i, LITE],
] as const
/** The actions whose responses have the receipts that others need. */
const PREREQUISITES = [
  [/ACK_LITE/, 'remoting POP_LITE_MESSAGE'],
  [/ACK_MESSAGE|INVISIBLETIME/, 'remoting POP_MESSAGE'],
  [/grpc (Ack|Forward|Change)/, 'grpc ReceiveMessage'],
  [/http ack/, 'http receiveMessages'],
] as const
const QUEUE_COUNTS = [1, 1, 4, 4, 4, 64, 1_024]
const STEPS_MAX = 8
/** Small remoting requests are cheap to send, and many of them may continue in the same turn. */
const timesMax = (action: string): number => (/^(remoting (?!SEND_)|call )/.test(action) ? 2_048 : 64)

/** A node of a tree. `replace` returns the tree with another node in its place. */
interface Site {
  readonly gene: Gene
  /** The names of the fields that lead to it. */
  readonly path: string
  replace(gene: Gene): Gene
}

function* sitesOf(gene: Gene, path = '', replace = (other: Gene): Gene => other): Iterable<Site> {
  yield { gene, path, replace }
  if (gene.kind === 'encoded') yield* sitesOf(gene.gene, `${path}>`, (other) => replace({ ...gene, gene: other }))
  if (gene.kind === 'list') {
    for (const [at, [item, count]] of gene.items.entries()) {
      yield* sitesOf(item, `${path}[]`, (other) => replace({ ...gene, items: gene.items.with(at, [other, count]) }))
    }
  }
  if (gene.kind !== 'object') return
  for (const [name, field] of Object.entries(gene.fields)) {
    if (gene.omitted.includes(name)) continue
    yield* sitesOf(field, `${path}.${name}`, (other) => replace({ ...gene, fields: { ...gene.fields, [name]: other } }))
  }
}

function siteWeight({ gene }: Site): number {
  if (gene.kind === 'text') return weightOf(gene.grammar)
  if (gene.kind === 'choice') return gene.choices.length > 1 ? 1 : 0
  if (gene.kind === 'object') return Math.min(3, gene.omitted.length)
  return { list: 8, number: 1, encoded: 1 }[gene.kind]
}

const familyOf = (grammar: string): string => (grammar === 'like' ? 'sql' : grammar)

const withCount = ([open, , close]: Run, count: number): Run =>
  close === undefined ? [open, count] : [open, count, close]

/** The tokens that an input repeats. */
export const tokensOf = ({ steps }: Input): string[] =>
  steps
    .flatMap((step) => [...sitesOf(step.gene)])
    .flatMap(({ gene }) => (gene.kind === 'text' ? gene.runs.filter(([, count]) => count > 1) : []))
    .map(([open]) => open)

const isProperties = (gene: Gene): boolean => gene.kind === 'encoded' && gene.encoding === 'properties'

const itemsOf = (gene: Gene): readonly Item[] =>
  gene.kind === 'encoded' && gene.gene.kind === 'list' ? gene.gene.items : []

const lastField = (path: string): string => path.slice(path.lastIndexOf('.'))

export class Breeder {
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  /** Stores messages, perhaps maintains them, and then uses them, with `last` if it is given. */
  generate(last?: Action): Input {
    const random = this.#random
    const some = (role: Action['role'], min: number, max: number): Action[] =>
      Array.from({ length: random.integer(min, max) }, () => this.#action(role))
    const chosen =
      last === undefined
        ? [
            some('other', -3, 1),
            some('store', 1, 2),
            some('maintain', -8, 1),
            some('other', 1, 4),
            some('read', 0, 2),
          ].flat()
        : [...some('store', 1, 1), last]
    const all = chosen.flatMap((action) => {
      const before = actions.get(PREREQUISITES.find(([names]) => names.test(action.name))?.[1] ?? '')
      return before === undefined ? action : [before, action]
    })
    const needed = NEEDED_KINDS.find(([names]) => all.some(({ name }) => names.test(name)))?.[1]
    const attributes = needed ?? pick(random, TOPIC_KINDS)
    return {
      attributes,
      queues: pick(random, QUEUE_COUNTS),
      steps: all.map((action) => this.#step(action, attributes)),
    }
  }

  /** `other` contributes steps and subtrees. */
  mutate(input: Input, other: Input): Input {
    let mutant = input
    do mutant = this.#mutateOnce(mutant, other)
    while (chance(this.#random, 0.6))
    return { ...mutant, steps: mutant.steps.slice(-STEPS_MAX) }
  }

  /** An input of `parser`, which is bred from `parent` if there is one. */
  forParser(parser: Action, parent: Input | undefined, other: Input | undefined): Input {
    let step = parent?.steps[0] ?? this.#step(parser, '')
    do step = this.#mutateStep(step, '', other?.steps ?? [])
    while (chance(this.#random, 0.5))
    return { attributes: '', queues: 1, steps: [{ ...step, size: 1 }] }
  }

  /**
   * Puts the texts of a parser's input in the places where requests have such texts. Message properties are added to
   * those of the request.
   */
  graft(input: Input, { steps: [donor] }: Input): Input {
    let { steps } = input
    for (const given of donor?.gene.kind === 'object' ? Object.values(donor.gene.fields) : []) {
      steps = steps.map((step) => {
        const site = [...sitesOf(step.gene)].find(({ gene }) =>
          gene.kind === 'text' && given.kind === 'text'
            ? familyOf(gene.grammar) === familyOf(given.grammar)
            : isProperties(gene) && isProperties(given),
        )
        if (site === undefined) return step
        const items = [...itemsOf(site.gene).slice(0, 1), ...itemsOf(given)]
        const merged: Gene = { kind: 'encoded', encoding: 'properties', gene: { kind: 'list', max: 8_000, items } }
        return { ...step, gene: site.replace(isProperties(given) ? merged : given) }
      })
    }
    return { ...input, steps }
  }

  #action(role: Action['role']): Action {
    const action = pickWeighted(this.#random, [...actions.values()], (one) => (one.role === role ? one.weight : 0))
    return present(action, 'every role has an action')
  }

  #step(action: Action, attributes: string): Step {
    const random = this.#random
    const isRepeated = (action.role === 'store' || action.role === 'other') && chance(random, 0.2)
    const step = {
      action: action.name,
      times: isRepeated ? anyCount(random, timesMax(action.name) / 4) : 1,
      size: chance(random, 0.15) ? 1 : 1 / 32,
      gene: action.generate(new Generator(random, attributes)),
    }
    return chance(random, 0.3) ? this.#mutateStep(step, attributes, []) : step
  }

  #mutateOnce(input: Input, other: Input): Input {
    const random = this.#random
    const { steps } = input
    const at = random.integer(0, steps.length - 1)
    const step = steps[at]
    const roll = random.next()
    if (step === undefined || roll < 0.12) {
      const role = pick(random, [
        'other',
        'other',
        'other',
        'other',
        'read',
        'read',
        'store',
        'store',
        'maintain',
      ] as const)
      return {
        ...input,
        steps: steps.toSpliced(
          random.integer(role === 'store' ? 0 : at + 1, steps.length),
          0,
          this.#step(this.#action(role), input.attributes),
        ),
      }
    }
    if (roll < 0.18) {
      return { ...input, steps: [...steps.slice(0, at + 1), ...other.steps.slice(-random.integer(1, 2))] }
    }
    if (roll < 0.26 && at < steps.length - 1) return { ...input, steps: steps.toSpliced(at, 1) }
    if (roll < 0.28) return { ...input, attributes: pick(random, TOPIC_KINDS) }
    if (roll < 0.31) return { ...input, queues: pick(random, QUEUE_COUNTS) }
    const isRepeatable = /store|other/.test(roleOf(step.action) ?? '')
    if (roll > 0.85 && step.size < 1 && isRepeatable) return { ...input, steps: steps.with(at, { ...step, size: 1 }) }
    if (roll < 0.38 && isRepeatable) {
      return { ...input, steps: steps.with(at, { ...step, times: anyCount(random, timesMax(step.action)) }) }
    }
    return { ...input, steps: steps.with(at, this.#mutateStep(step, input.attributes, other.steps)) }
  }

  #mutateStep(step: Step, attributes: string, others: readonly Step[]): Step {
    const random = this.#random
    const site = pickWeighted(random, [...sitesOf(step.gene)], siteWeight)
    const fresh = actions.get(step.action)?.generate(new Generator(random, attributes))
    if (site === undefined || fresh === undefined) return step
    // The same field of a new request, or of any request of the other input, such as the properties of a single message
    // for a batch.
    const donors = [fresh, ...others.map(({ gene }) => gene)]
      .flatMap((gene) => [...sitesOf(gene)])
      .filter(({ gene, path }) => gene.kind === site.gene.kind && lastField(path) === lastField(site.path))
    const donor = donors.length === 0 ? site.gene : pick(random, donors).gene
    return { ...step, gene: site.replace(chance(random, 0.2) ? donor : this.#mutateGene(site.gene, donor)) }
  }

  #scaled(count: number, max: number): number {
    const random = this.#random
    if (chance(random, 0.3)) return anyCount(random, max)
    return Math.min(max, Math.ceil(count * pick(random, [0.25, 0.5, 0.9, 1.5, 2, 4, 16])))
  }

  #mutateGene(gene: Gene, donor: Gene): Gene {
    const random = this.#random
    const roll = random.next()
    if (gene.kind === 'choice') return { ...gene, value: pick(random, gene.choices) }
    if (gene.kind === 'number') return { ...gene, value: anyNumber(random, gene.field) }
    if (gene.kind === 'object') return { ...gene, omitted: gene.omitted.filter(() => chance(random, 0.5)) }
    if (gene.kind === 'encoded') return donor
    if (gene.kind === 'list') {
      const { items, max } = gene
      const at = random.integer(0, items.length - 1)
      const [item, count] = present(items[at], 'a list has an item')
      if (roll < 0.65) return { ...gene, items: items.with(at, [item, this.#scaled(count, max)]) }
      if (roll < 0.75 && items.length > 1) return { ...gene, items: items.toSpliced(at, 1) }
      const added: Item = pick(random, donor.kind === 'list' ? donor.items : items)
      return { ...gene, items: items.toSpliced(random.integer(0, items.length), 0, added).slice(0, 8) }
    }
    // The first run holds the prefix and the suffix, and the last one the seed.
    const { runs, grammar, bytesMax } = gene
    const at = random.integer(1, Math.max(1, runs.length - 2))
    const run = runs.length > 2 ? runs[at] : undefined
    if (roll < (weightOf(grammar) < 1 ? 0.9 : 0.15)) {
      return { ...gene, runs: [...runs.slice(0, -1), anySeed(random, grammar)] }
    }
    if (run === undefined || (roll < 0.4 && runs.length < 8)) {
      return { ...gene, runs: runs.toSpliced(random.integer(1, runs.length - 1), 0, anyRun(random, grammar, bytesMax)) }
    }
    if (roll < 0.5) return { ...gene, runs: runs.toSpliced(at, 1) }
    if (roll < 0.65) return { ...gene, runs: runs.with(at, withCount(anyRun(random, grammar, bytesMax), run[1])) }
    return { ...gene, runs: runs.with(at, withCount(run, this.#scaled(run[1], bytesMax))) }
  }
}

/** Inputs that are simpler than `input` in one respect, the greatest simplifications first. */
export function* simplifications(input: Input): Iterable<Input> {
  const { steps } = input
  if (steps.length > 1) for (const at of steps.keys()) yield { ...input, steps: steps.toSpliced(at, 1) }
  if (input.attributes !== '') yield { ...input, attributes: '' }
  if (input.queues > 1) yield { ...input, queues: 1 }
  for (const [at, step] of steps.entries()) {
    if (step.times > 1) yield { ...input, steps: steps.with(at, { ...step, times: 1 }) }
    for (const site of sitesOf(step.gene)) {
      for (const gene of simplerGenes(site.gene)) {
        yield { ...input, steps: steps.with(at, { ...step, gene: site.replace(gene) }) }
      }
    }
  }
}

function* simplerGenes(gene: Gene): Iterable<Gene> {
  if (gene.kind === 'text') {
    for (let at = 1; at < gene.runs.length - 1; at++) yield { ...gene, runs: gene.runs.toSpliced(at, 1) }
  }
  if (gene.kind !== 'list') return
  for (const [at, [item, count]] of gene.items.entries()) {
    if (gene.items.length > 1) yield { ...gene, items: gene.items.toSpliced(at, 1) }
    if (count > 1) yield { ...gene, items: gene.items.with(at, [item, 1]) }
  }
}

const timesText = (count: number): string => (count > 1 ? `*${count}` : '')

/** A gene in one line: `text*count` is repetition. */
export function summaryOf(gene: Gene): string {
  if (gene.kind === 'choice' || gene.kind === 'number') return JSON.stringify(gene.value)
  if (gene.kind === 'encoded') return summaryOf(gene.gene)
  if (gene.kind === 'list') {
    return `[${gene.items.map(([item, count]) => summaryOf(item) + timesText(count)).join(', ')}]`
  }
  if (gene.kind === 'text') {
    return gene.runs.flatMap(([open, count]) => (open === '' ? [] : JSON.stringify(open) + timesText(count))).join('+')
  }
  const fields = Object.entries(gene.fields).filter(([name]) => !gene.omitted.includes(name))
  return `{${fields.map(([name, field]) => `${name}: ${summaryOf(field)}`).join(', ')}}`
}
