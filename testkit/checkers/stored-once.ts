import { Violation } from './violation.ts'

export interface SentMessage {
  /** The message was acknowledged and must not be lost. */
  readonly isDurable: boolean
}

export interface TopicContents {
  /** Names the topic in error messages. */
  readonly where: string
  /** The ID of every record in the topic. */
  readonly stored: readonly string[]
  readonly sent: ReadonlyMap<string, SentMessage>
  /** False for a message that must not be in the topic, such as a rolled-back one. Default: true. */
  readonly isExpected?: ((id: string) => boolean) | undefined
  /** True for an acknowledged message that may be missing, for example after retention. Default: false. */
  readonly isOptional?: (id: string) => boolean
}

/** Checks that acknowledged messages are stored, and that no message is stored twice. */
export function checkStoredOnce(contents: TopicContents): void {
  const { where, stored, sent, isExpected = () => true, isOptional = () => false } = contents
  const copies = new Map<string, number>()
  for (const id of stored) copies.set(id, (copies.get(id) ?? 0) + 1)
  for (const [id, { isDurable }] of sent) {
    if (isDurable && isExpected(id) && !copies.has(id) && !isOptional(id)) {
      throw new Violation('loss', `acknowledged message ${id} is missing from ${where}`)
    }
  }
  for (const [id, count] of copies) {
    if (!isExpected(id)) throw new Violation('unwanted', `${id} must not be in ${where}`)
    if (count > 1 && sent.has(id)) throw new Violation('duplicate', `${id} is in ${where} ${count} times`)
  }
}
