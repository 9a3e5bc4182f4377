/** How often a message may lie in its topic: what lasts once at least, nothing twice but what was sent again. */

export interface SentMessage {
  /** It was acknowledged, and stays. */
  readonly isLasting: boolean
  /** It may be stored more than once: an answer was lost. */
  readonly mayBeTwice: boolean
}

export interface StoredOnceDeps {
  /** How often each lies in the topic. */
  readonly times: ReadonlyMap<string, number>
  readonly sent: ReadonlyMap<string, SentMessage>
  /** Whether the message is to be there. */
  readonly isWanted: (id: string) => boolean
  /** Whether the message may be missing though it lasts. */
  readonly isOptional: (id: string) => boolean
}

export interface StoredFault {
  readonly rule: 'loss' | 'unwanted' | 'twice'
  /** For people: what the topic has, or has not. */
  readonly text: string
}

/** The first thing that is wrong, if anything is. */
export function storedFault({ times, sent, isWanted, isOptional }: StoredOnceDeps): StoredFault | undefined {
  for (const [id, { isLasting }] of sent) {
    if (isLasting && isWanted(id) && !times.has(id) && !isOptional(id)) return { rule: 'loss', text: `no ${id}` }
  }
  for (const [id, count] of times) {
    if (!isWanted(id)) return { rule: 'unwanted', text: id }
    if (count > 1 && sent.get(id)?.mayBeTwice === false) return { rule: 'twice', text: `${id} ${count} times` }
  }
  return undefined
}
