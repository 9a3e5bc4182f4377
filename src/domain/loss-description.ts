/**
 * The one description of a declared loss, for `raftmq status`, `raftmq doctor`, the leader's log, the HTTP API and the
 * console. It omits the bound in bytes, which follows from the configuration and says nothing about what to resend.
 */
import { commandWord } from '../lib/command-word.ts'

/** What is known about the loss of one election. The HTTP API returns these fields. */
export interface LossFacts {
  readonly term: number
  /** Null after a restore or a single-node recovery. */
  readonly maxBytes: number | null
  readonly unclean: boolean
  /** Both ends are null if the interval is unknown. */
  readonly acknowledgedFromMs: number | null
  readonly acknowledgedUntilMs: number | null
  /** An upper bound of the lost messages. Null if there is none. */
  readonly messages: number | null
  /** Null until a node has reported. */
  readonly savedMessages: number | null
  /** `directory` is the node's data directory, if that is known. */
  readonly savedOn: { readonly node: string; readonly directory: string | null; readonly isResent: boolean }[]
}

/** What a node that responds says about the messages that it has saved. */
export interface Saver {
  readonly dataDirectory: string | null
  /** By the term in which the node was the leader: how many of them `raftmq lost resend` has dealt with. */
  readonly resentMessages: Readonly<Record<string, number>>
}

/** A loss in the status of a node. */
interface DeclaredLoss {
  readonly term: number
  readonly maxBytes: number
  readonly isUnclean: boolean
  readonly acknowledgedFromMs?: number | null | undefined
  readonly acknowledgedUntilMs?: number | null | undefined
  readonly found: Found | null | undefined
}

interface Found {
  readonly messages: number
  readonly unrecoverableBytes: number
  readonly reports: readonly { readonly node: string; readonly term: number; readonly messages: number }[]
}

export interface LossDescription {
  /**
   * `none`: it is certain that nothing was lost, or that all of it is resent. `warning`: the former leader has yet to
   * report, and may have lost nothing. `error`: there are messages to resend, or the group will never know.
   */
  readonly severity: 'none' | 'warning' | 'error'
  /** The interval and the amount. */
  readonly summary: string
  /** What to do, in order. */
  readonly steps: readonly { readonly text: string; readonly command?: string }[]
}

/** The console translates these by their English text. */
const TEXTS = {
  nothing: 'The election in term {term} lost no messages.',
  resent: 'The messages that the election in term {term} lost have been resent.',
  interval: 'Messages acknowledged between {from} and {until} may be lost (election in term {term}).',
  noInterval: 'Messages may be lost (election in term {term}). It is unknown when they were acknowledged.',
  bounded: 'Their number is at most {count}, and all are saved.',
  unreported: 'Their number is unknown until the former leader rejoins.',
  recovered: 'Their number cannot be known, because the group was restored, or recovered from a single node.',
  unclean: 'Their number cannot be known, because the logs may be incomplete, as after a power loss.',
  unverified: 'Their number cannot be known, because a node lost power or has corrupt entries.',
  partlySaved: 'Saved messages: {count}.',
  list: 'To list the saved messages, run on {node}:',
  resend: 'To send them again, run on {node}:',
  startLeader: 'Start the former leader with its data directory, so that it saves what was lost.',
  resendInterval: 'Have the producers resend the messages of that interval that are not saved.',
  resendUnknown: 'Have the producers check what they sent before that election, and resend what is missing.',
} as const

export interface Wording {
  /** Fills in the `{placeholders}` of `text`. */
  readonly translate: (text: (typeof TEXTS)[keyof typeof TEXTS], values: Record<string, string | number>) => string
  readonly formatTime: (ms: number) => string
}

const ENGLISH: Wording = {
  translate: (text, values) => text.replaceAll(/\{(\w+)\}/g, (_, name: string) => String(values[name])),
  // Unlike `toISOString`, `toJSON` does not throw for a time that is out of range.
  formatTime: (ms) => new Date(ms).toJSON(),
}

export function lossFactsOf(loss: DeclaredLoss, saverOf?: (node: string) => Saver | undefined): LossFacts {
  const { term, maxBytes, isUnclean, found } = loss
  const reports = found?.reports.filter(({ messages }) => messages > 0) ?? []
  const unsent = reports.filter((one) => (saverOf?.(one.node)?.resentMessages[one.term] ?? 0) < one.messages)
  return {
    term,
    maxBytes: Number.isFinite(maxBytes) ? maxBytes : null,
    unclean: isUnclean,
    acknowledgedFromMs: loss.acknowledgedFromMs ?? null,
    acknowledgedUntilMs: loss.acknowledgedUntilMs ?? null,
    // A report bounds the loss only if its node could read everything that may have been lost.
    messages: !isUnclean && found?.unrecoverableBytes === 0 ? found.messages : null,
    savedMessages: found?.messages ?? null,
    savedOn: Array.from(new Set(reports.map(({ node }) => node)), (node) => ({
      node,
      directory: saverOf?.(node)?.dataDirectory ?? null,
      isResent: !unsent.some((one) => one.node === node),
    })),
  }
}

export function describeLoss(facts: LossFacts, { translate, formatTime } = ENGLISH): LossDescription {
  const { term, acknowledgedFromMs: fromMs, acknowledgedUntilMs: untilMs, messages, savedMessages } = facts
  const say = (key: keyof typeof TEXTS, values = {}): string => translate(TEXTS[key], { term, ...values })
  if (messages === 0) return { severity: 'none', summary: say('nothing'), steps: [] }
  const unsent = facts.savedOn.filter(({ isResent }) => !isResent)
  if (messages !== null && facts.savedOn.length > 0 && unsent.length === 0) {
    return { severity: 'none', summary: say('resent'), steps: [] }
  }

  const interval =
    fromMs === null || untilMs === null ? undefined : { from: formatTime(fromMs), until: formatTime(untilMs) }
  const amount = amountOf(facts)
  const summary = [say(interval === undefined ? 'noInterval' : 'interval', interval), say(amount, { count: messages })]
  const steps: LossDescription['steps'][number][] = unsent.flatMap(({ node, directory }) => {
    const path = commandWord(directory ?? 'DATA_DIRECTORY')
    return [
      { text: say('list', { node }), command: `raftmq lost list --dir ${path}` },
      { text: say('resend', { node }), command: `raftmq lost resend --dir ${path}` },
    ]
  })
  if (amount === 'unreported') steps.push({ text: say('startLeader') })
  if (amount !== 'bounded') {
    if ((savedMessages ?? 0) > 0) summary.push(say('partlySaved', { count: savedMessages }))
    steps.push({ text: say(interval === undefined ? 'resendUnknown' : 'resendInterval') })
  }
  return { severity: amount === 'unreported' ? 'warning' : 'error', summary: summary.join(' '), steps }
}

function amountOf({ maxBytes, unclean, messages, savedMessages }: LossFacts): keyof typeof TEXTS {
  if (messages !== null) return 'bounded'
  if (unclean) return maxBytes === null ? 'recovered' : 'unclean'
  return savedMessages === null ? 'unreported' : 'unverified'
}

/** Each step as one sentence. Commands are in backticks, so that it is clear where they end. */
export const stepTexts = ({ steps }: LossDescription): string[] =>
  steps.map(({ text, command }) => (command === undefined ? text : `${text} \`${command}\`.`))

/** The whole description on one line. */
export const lossText = (description: LossDescription): string =>
  [description.summary, ...stepTexts(description)].join(' ')
