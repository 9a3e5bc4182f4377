/** Credentials and the HMAC-SHA1 key derived from them. */
import { createHmac, hash } from 'node:crypto'

export interface Credentials {
  /** The user name. */
  readonly accessKey: string
  /** The password. */
  readonly secretKey: string
  /** Sent and signed if present. RaftMQ brokers do not require it. */
  readonly securityToken?: string | undefined
}

const BLOCK_BYTES = 64
const DIGEST_BYTES = 20
/** Messages up to this size are copied into one buffer before they are signed. */
const COPIED_BYTES_MAX = 8_192
const UTF8_BYTES_MAX = 3

/** Assembly buffer for small messages. Signing is synchronous, so all keys can share it. */
let scratch: Buffer | undefined

/**
 * An HMAC-SHA1 key with precomputed pads (RFC 2104). For small messages, two one-shot hashes cost half as much as
 * creating a Node `Hmac` object.
 */
export class SigningKey {
  readonly #text: string
  readonly #secret: Buffer
  /** The inner pad. */
  readonly #inner = Buffer.alloc(BLOCK_BYTES, 0x36)
  /** The outer pad, followed by space for the inner digest. */
  readonly #outer = Buffer.alloc(BLOCK_BYTES + DIGEST_BYTES, 0x5c)

  constructor(secretKey: string) {
    this.#text = secretKey
    this.#secret = Buffer.from(secretKey)
    const key = this.#secret.length > BLOCK_BYTES ? hash('sha1', this.#secret, 'buffer') : this.#secret
    for (const [at, byte] of key.entries()) {
      this.#inner[at] = byte ^ 0x36
      this.#outer[at] = byte ^ 0x5c
    }
  }

  /** The password, for an I/O thread that checks signatures with it. */
  reveal(): string {
    return this.#text
  }

  /** HMAC-SHA1 of `text` followed by `parts`, in base64. */
  sign(text: string, parts: readonly Buffer[]): string {
    let bytes = text.length * UTF8_BYTES_MAX
    for (const part of parts) bytes += part.length
    if (bytes > COPIED_BYTES_MAX) return this.#signLong(text, parts)
    scratch ??= Buffer.allocUnsafeSlow(BLOCK_BYTES + COPIED_BYTES_MAX)
    let at = this.#inner.copy(scratch)
    at += scratch.write(text, at)
    for (const part of parts) at += part.copy(scratch, at)
    this.#outer.write(hash('sha1', scratch.subarray(0, at), 'binary'), BLOCK_BYTES, 'binary')
    return hash('sha1', this.#outer, 'base64')
  }

  #signLong(text: string, parts: readonly Buffer[]): string {
    const hmac = createHmac('sha1', this.#secret).update(text)
    for (const part of parts) hmac.update(part)
    return hmac.digest('base64')
  }
}
