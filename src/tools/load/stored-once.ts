/** Checks that durable messages are stored at least once, and that only retried sends cause duplicates. */

export interface SentMessage {
  /** The message was acknowledged and must not be lost. */
  readonly isLasting: boolean
  /** A response was lost, so the message may be stored more than once. */
  readonly mayBeDuplicate: boolean
}

export interface StoredOnceDeps {
  /** message ID → number of copies in the topic. */
  readonly times: ReadonlyMap<string, number>
  readonly sent: ReadonlyMap<string, SentMessage>
  /** Whether the message is expected in the topic. */
  readonly isWanted: (id: string) => boolean
  /** Whether the message may be missing although it is durable. */
  readonly isOptional: (id: string) => boolean
}

export interface StoredFault {
  readonly rule: 'loss' | 'unwanted' | 'twice'
  /** Describes the missing or unexpected message. */
  readonly text: string
}

/** The first violation, if any. */
export function storedFault({ times, sent, isWanted, isOptional }: StoredOnceDeps): StoredFault | undefined {
  for (const [id, { isLasting }] of sent) {
    if (isLasting && isWanted(id) && !times.has(id) && !isOptional(id)) return { rule: 'loss', text: `no ${id}` }
  }
  for (const [id, count] of times) {
    if (!isWanted(id)) return { rule: 'unwanted', text: id }
    if (count > 1 && sent.get(id)?.mayBeDuplicate === false) return { rule: 'twice', text: `${id} ${count} times` }
  }
  return undefined
}
