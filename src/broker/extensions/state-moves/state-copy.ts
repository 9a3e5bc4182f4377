/**
 * The source's side of a move: sends the topics and rows of a placement to the target (`move-target.ts`), in bounded
 * pages.
 */
import { Semaphore } from '../../../lib/semaphore.ts'
import type { TopicConfig } from '../../foundation/metadata/topics.ts'
import { busy } from '../../foundation/replication/proposal-outcomes.ts'
import { holdingCommands, type MovedRow, QUEUE_ROW } from '../protocol-state/placement-holdings.ts'
import { stateMoveOperations } from './operations.ts'
import type { Move, MoveTargetDeps } from './move-target.ts'
import type { QueueState } from '../../messaging/queue-state/queue-state.ts'

export interface StateCopyDeps extends MoveTargetDeps {
  readonly queueState: QueueState
}

/** Applying a page takes a few milliseconds. */
const PAGE_BYTES = 256 * 1024
const TOPICS_AT_A_TIME = 64
/** `copyAhead` leaves up to this many messages of each queue, which are copied after the state is sealed. */
const TAIL_MESSAGES = 1_000

export class StateCopy {
  readonly #deps: StateCopyDeps
  readonly #move: Move
  readonly #target: string
  readonly #progressed: () => boolean

  /** `progressed` is called after each page, and returns whether the move is still wanted. */
  constructor(deps: StateCopyDeps, { target, ...move }: Move & { readonly target: string }, progressed: () => boolean) {
    this.#deps = deps
    this.#move = move
    this.#target = target
    this.#progressed = progressed
  }

  /**
   * Copies most of the messages while the source still serves clients. The topics are created in the target with `perm`
   * 0, so clients cannot use them yet.
   */
  async copyAhead(): Promise<void> {
    await this.#begin()
    await this.#forEachTopic((config) => this.#copyTopic({ ...config, perm: 0 }, TAIL_MESSAGES))
  }

  /** Completes the copy of the sealed state. */
  async copyRest(): Promise<void> {
    const { placements, proposals } = this.#deps
    await placements.changesEnded(this.#move.name)
    // The queues already refuse writes. This empty command waits for the changes that were proposed before they were
    // closed.
    await proposals.command(holdingCommands.sealQueue({ topic: '', queueId: 0 }))
    const { cursor } = await this.#begin()
    if (cursor === '') await this.#forEachTopic((config) => this.#copyTopic(config, 0))
    await this.#copyRows(cursor)
  }

  #begin(): Promise<{ readonly cursor: string }> {
    return this.#deps.otherGroups.call(this.#target, stateMoveOperations.beginPlacementMove, this.#move)
  }

  #forEachTopic(copy: (config: TopicConfig) => Promise<void>): Promise<void> {
    const { placements, topics } = this.#deps
    return forEachTopic(placements.topicsOf(this.#move.name), async (topic) => {
      const config = topics.get(topic)
      if (config !== undefined) await copy(config)
    })
  }

  /** Copies until at most `leftMax` messages are left. */
  async #copyTopic(config: TopicConfig, leftMax: number): Promise<void> {
    const { otherGroups, queueCopier, store, owners } = this.#deps
    const { topicName: topic } = config
    const queue = { topic, queueId: 0 }
    const bounds = () => store.queue(topic, 0)
    const base = this.#deps.recoveries.baseToHandOver(queue)
    const request = { ...this.#move, config, owner: owners.ownerOf('topics', topic), base }
    const prepare = (restartAt?: number) =>
      otherGroups.call(this.#target, stateMoveOperations.preparePlacedTopic, { ...request, restartAt })
    let position = await prepare()
    if (!(await queueCopier.continues(queue, position))) position = await prepare(bounds().min)
    for (let { end } = position; bounds().distance(end) > leftMax;) {
      const page = await queueCopier.read(queue, end)
      const isStored =
        page !== undefined &&
        (await otherGroups.call(this.#target, stateMoveOperations.copyPlacedMessages, {
          ...this.#move,
          topic,
          body: page.body,
          ...(page.next > end + page.count && { span: { from: end, next: page.next } }),
        }))
      this.#continue(isStored)
      end = page?.next ?? end
    }
  }

  async #copyRows(cursor: string): Promise<void> {
    let after = cursor
    let last = cursor
    let texts: string[] = []
    let length = 0
    for (const row of this.#rows(cursor)) {
      const text = JSON.stringify(row)
      texts.push(text)
      last = row[0]
      length += text.length
      if (length < PAGE_BYTES) continue
      await this.#sendPage(after, texts)
      after = last
      texts = []
      length = 0
    }
    if (texts.length > 0) await this.#sendPage(after, texts)
  }

  *#rows(after: string): Iterable<MovedRow> {
    const { placements, holdings, queueState, owners, clock } = this.#deps
    const { name } = this.#move
    for (const [position, topic] of placements.topicsOf(name).entries()) {
      const prefix = `${QUEUE_ROW}${topic} `
      if (prefix < after && !after.startsWith(prefix)) continue
      // The order of a topic's rows differs between leaders, so a copy cannot resume in the middle of them. It sends
      // all of them again, with keys that continue after the cursor.
      let serial = after.startsWith(prefix) ? Number(after.slice(prefix.length)) : 0
      for (const row of queueState.rows({ topic, queueId: 0 }, clock.nowMs())) {
        // The rows of producers' sends come last and are not specific to a topic, so they are sent only with the first
        // topic.
        if (row.kind === 'send' && position > 0) break
        yield [prefix + String(++serial).padStart(12, '0'), row.owner, row]
      }
    }
    yield* holdings.movable(name).exportRows(after, (budget, key) => owners.ownerOf(budget, key))
  }

  async #sendPage(after: string, texts: readonly string[]): Promise<void> {
    const { otherGroups } = this.#deps
    const all = Buffer.from(`[${texts.join()}]`)
    const partBytes = 4 * PAGE_BYTES
    for (let position = 0; position * partBytes < all.length; position++) {
      const bytes = all.subarray(position * partBytes, (position + 1) * partBytes)
      const part = { ...this.#move, after, position, isLast: (position + 1) * partBytes >= all.length, bytes }
      this.#continue(await otherGroups.call(this.#target, stateMoveOperations.copyPlacedRows, part))
    }
  }

  /** Throws unless the copy may continue. After a failure, the next attempt asks the target for its position. */
  #continue(isStored: boolean): void {
    if (!isStored) throw busy(`the copy in ${this.#target} is at another position; the next attempt continues there`)
    if (!this.#progressed()) throw busy('the move was interrupted')
  }
}

/** Visits several topics at a time. After a failure it starts no more, and rejects once the others have ended. */
export async function forEachTopic(topics: readonly string[], visit: (topic: string) => Promise<void>): Promise<void> {
  const slots = new Semaphore(TOPICS_AT_A_TIME)
  const failures: unknown[] = []
  await Promise.all(
    topics.map((topic) =>
      slots.run(async () => {
        if (failures.length === 0) await visit(topic).catch((error: unknown) => failures.push(error))
      }),
    ),
  )
  if (failures.length > 0) throw failures[0]
}
