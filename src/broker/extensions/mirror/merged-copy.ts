/**
 * Copies the queues of a lite topic together, in the order of the source's log. A key can have messages in several
 * queues, and its order and its queue offsets here follow from the order in which they are stored.
 */
import { Semaphore } from '../../../lib/semaphore.ts'
import type { StoredMessage } from '../../../message/record.ts'
import { sumOf } from '../../foundation/common/budgets.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import type { Queue, QueueCopier, QueueSpan } from '../../foundation/replication/queue-copier.ts'
import type { Fetched, QueueFollower } from './follower.ts'
import type { MirrorSession } from './session.ts'

/** The number of messages that one round reads, across all queues. */
const READ_MESSAGES = 8_192
const HELD_BYTES_MAX = 64 << 20
const ENTRY_BYTES = 2 << 20

const firstOffsetOf = ({ messages }: Fetched): number => messages[0]?.offset ?? Infinity
const bytesOf = ({ messages }: Fetched): number => sumOf(messages, ({ size }) => size)

export class MergedCopy {
  readonly #copier: QueueCopier
  readonly #session: MirrorSession
  readonly #followers: readonly QueueFollower[]
  readonly #turns = new Semaphore(1)
  /** The round that has not begun yet. */
  #next: Promise<boolean> | undefined

  /** `followers` has one for each queue, and may grow. */
  constructor(copier: QueueCopier, session: MirrorSession, followers: readonly QueueFollower[]) {
    this.#copier = copier
    this.#session = session
    this.#followers = followers
  }

  /** Runs a round that begins after this call. Resolves with whether any queue has changed. */
  step(): Promise<boolean> {
    return (this.#next ??= this.#turns.run(async () => {
      // The followers that start in the same turn join this round.
      await Promise.resolve()
      this.#next = undefined
      return this.#round([...this.#followers])
    }))
  }

  async #round(followers: readonly QueueFollower[]): Promise<boolean> {
    const { reads, source } = this.#session
    const pages = new Map<QueueFollower, Fetched>()
    /** Every message of the source up to this offset is either copied or in `pages`. */
    let frontier = Infinity
    /** The queues whose pages were dropped to stay within `HELD_BYTES_MAX`. */
    const bounded = new Set<QueueFollower>()
    let heldBytes = 0
    let hasChanged = false
    const fetch = async (follower: QueueFollower): Promise<void> => {
      const page = await follower.fetch(1 + Math.ceil(READ_MESSAGES / followers.length))
      if (typeof page === 'boolean') {
        hasChanged ||= page
        return
      }
      if (page.messages.length === 0) {
        follower.checkRunning()
        await this.#skip(follower.queue, page)
        hasChanged ||= page.next > page.from
        return follower.copied(page)
      }
      pages.set(follower, page)
      for (heldBytes += bytesOf(page); heldBytes > HELD_BYTES_MAX && pages.size > 1;) {
        const [other, latest] = [...pages].reduce((a, b) => (firstOffsetOf(a[1]) > firstOffsetOf(b[1]) ? a : b))
        pages.delete(other)
        heldBytes -= bytesOf(latest)
        frontier = Math.min(frontier, firstOffsetOf(latest) - 1)
        bounded.add(other)
      }
    }
    for (const outcome of await Promise.allSettled(followers.map(fetch))) {
      if (outcome.status === 'rejected') throw outcome.reason
    }
    if (pages.size === 0) return hasChanged
    for (const { topic } of [...pages.values()].flatMap(({ messages }) => messages)) {
      if (topic !== followers[0]?.queue.topic) {
        throw brokerError('BROKER_REJECTED', `the source has returned a message of topic ${topic}`)
      }
    }
    // The pages were read at different times. A queue that was read early may since have received a message that
    // precedes those in the later pages. So the end of each queue is read again, and a queue with unread messages
    // lowers the frontier.
    await Promise.all(
      followers.map(async (follower) => {
        if (follower.stop !== undefined || bounded.has(follower)) return
        const page = pages.get(follower)
        if ((await reads.run(() => source.end(follower.queue))) > (page?.next ?? follower.bounds.max)) {
          frontier = Math.min(frontier, page?.messages.at(-1)?.offset ?? -1)
        }
      }),
    )
    const isDue = ({ offset }: StoredMessage): boolean => offset <= frontier
    const merged = [...pages.values()].flatMap(({ messages }) => messages.filter(isDue))
    merged.sort((a, b) => a.offset - b.offset)
    if (merged.length === 0) throw busy('another queue of the topic may have earlier messages')
    const ends = new Map(Array.from(pages, ([{ queue }, { from }]) => [queue.queueId, from]))
    let entry: StoredMessage[] = []
    let bytes = 0
    const store = async (): Promise<void> => {
      for (const follower of followers) follower.checkRunning()
      const messages = entry
      entry = []
      bytes = 0
      if (messages[0] === undefined) return
      const queue = { topic: messages[0].topic, queueId: 0 }
      if (!(await this.#copier.exclusively(queue, () => this.#copier.appendMerged(messages)))) throw changed()
    }
    for (const message of merged) {
      const { topic, queueId, queueOffset: next } = message
      const from = ends.get(queueId) ?? next
      const needsPage = !this.#copier.canFollow(from, next)
      if (needsPage || bytes >= ENTRY_BYTES) await store()
      if (needsPage) await this.#skip({ topic, queueId }, { from, next })
      ends.set(queueId, next + 1)
      entry.push(message)
      bytes += message.size
    }
    await store()
    // A gap at the end of a page is left to the next round.
    for (const [follower, page] of pages) {
      const next = ends.get(follower.queue.queueId) ?? page.from
      follower.copied({ ...page, messages: page.messages.filter(isDue), next })
    }
    return true
  }

  /** Copies a gap. */
  async #skip(queue: Queue, gap: QueueSpan): Promise<void> {
    if (gap.from === gap.next) return
    if (!(await this.#copier.exclusively(queue, () => this.#copier.append(queue, [], gap)))) throw changed()
  }
}

const changed = (): Error => busy('the topic has changed during the read')
