import { draftLength, draftMessages, type MessagesDraft } from '../../message/batch-draft.ts'

/** What one send brought: all of one topic. */
export interface PutCounts {
  readonly topic: string
  readonly messages: number
  /** In the log. */
  readonly bytes: number
}

/** To be asked before it is on its way: whoever waits for its fate need not keep the draft. */
export function putOf(draft: MessagesDraft): PutCounts {
  return { topic: draft.topic, messages: draftMessages(draft), bytes: draftLength(draft) }
}
