/** The messages of an application, and what is known about each. */

/** A million take about 300 MB. */
export const MESSAGES_MAX = 2_500_000

export class Message {
  readonly number: number
  readonly topic: string
  readonly id: string
  readonly checksum: number
  keys = ''
  /** See `MessageFacts`. */
  idempotencyKey = 0
  /** Its share of the request that sent it. */
  bytes = 0
  /** Infinite for a message whose send was not recorded. */
  firstSentMs = Infinity
  lastSentMs = -Infinity
  /** The first acknowledgement, and the position that it named. */
  acknowledgedMs = Infinity
  queueId = 0
  queueOffset = 0
  isOneWay = false
  isDelivered = false
  /** In its topic in the final log. */
  copies = 0
  /** The final log has it as a half message or a scheduled one. */
  isHeld = false
  /** The message that this one repeats under a new id. */
  original: Message | undefined

  constructor(number: number, topic: string, id: string, checksum: number) {
    this.number = number
    this.topic = topic
    this.id = id
    this.checksum = checksum
  }

  get isAcknowledged(): boolean {
    return this.acknowledgedMs < Infinity
  }

  get isRecorded(): boolean {
    return this.firstSentMs < Infinity
  }
}

export class Messages {
  readonly all: Message[] = []
  /** Whether a message was left out. */
  isFull = false
  /**
   * By topic and id. Stock clients give the same id to different bodies if a message object is reused, so the later
   * ones are found by id and checksum.
   */
  readonly #topics = new Map<string, Map<string, Message>>()

  /** An unknown checksum matches too, because brokers decompress bodies for some consumers. */
  find(topic: string, id: string, checksum: number): Message | undefined {
    const messages = this.#topics.get(topic)
    const first = messages?.get(id)
    return first === undefined || first.checksum === checksum ? first : (messages?.get(`${id} ${checksum}`) ?? first)
  }

  /** Returns the message if it is known. Undefined if there are too many. */
  add(topic: string, id: string, checksum: number): Message | undefined {
    const known = this.find(topic, id, checksum)
    if (known?.checksum === checksum) return known
    this.isFull = this.all.length >= MESSAGES_MAX
    if (this.isFull) return undefined
    const message = new Message(this.all.length, topic, id, checksum)
    this.all.push(message)
    this.#topics
      .getOrInsertComputed(topic, () => new Map())
      .set(known === undefined ? id : `${id} ${checksum}`, message)
    return message
  }

  /**
   * An application that repeats a failed send may create a new message for it. Messages with the same topic, keys and
   * body are therefore one message, unless several of them succeeded, which shows that they are equal on purpose.
   */
  linkResends(): void {
    const hasSucceeded = (message: Message): boolean => message.isAcknowledged || message.isOneWay
    const failed = this.all.filter((message) => !hasSucceeded(message))
    const checksums = new Set(failed.map(({ checksum }) => checksum))
    const equals = new Map<string, Message[]>()
    for (const message of this.all) {
      const { topic, checksum, keys } = message
      if (checksums.has(checksum)) equals.getOrInsertComputed(`${topic} ${checksum} ${keys}`, () => []).push(message)
    }
    for (const same of equals.values()) {
      if (same.filter(hasSucceeded).length > 1) continue
      const [original, ...resends] = same.sort((a, b) => a.firstSentMs - b.firstSentMs)
      for (const resend of resends) resend.original = original
    }
  }
}
