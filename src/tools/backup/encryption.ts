/**
 * Encrypted backups: the bytes of a backup file, in the STREAM construction (Hoang et al., 2015) that age also uses.
 *
 *     8   magic 'RMQBENC1'
 *     32  salt
 *     32  passphrase check
 *     …   chunks: 1 MiB of AES-256-GCM ciphertext, or less in the last, and a 16-byte tag
 *
 * scrypt derives the key and the check from the passphrase and the salt, so each file has its own key. A chunk's nonce is
 * its number and whether it is the last one, so a chunk cannot be moved, and the file cannot be cut or extended.
 */
import { createCipheriv, createDecipheriv, randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import { backupErrors, damaged } from './errors.ts'

/** Bytes that are read once, in order. */
export interface ByteSource {
  readonly size: number
  /** Returns exactly `length` bytes, which the caller may modify. Throws `BACKUP_DAMAGED`. */
  take(length: number): Promise<Buffer>
}

export const ENCRYPTED_MAGIC = Buffer.from('RMQBENC1')
const CIPHER = 'aes-256-gcm'
const [SALT_BYTES, KEY_BYTES, CHECK_BYTES, TAG_BYTES] = [32, 32, 32, 16]
export const HEAD_BYTES = ENCRYPTED_MAGIC.length + SALT_BYTES + CHECK_BYTES
const CHUNK_BYTES = 1 << 20
export const SEALED_BYTES = CHUNK_BYTES + TAG_BYTES
/** The 32 MiB variant of OWASP's recommendation, which fits in a container with a low memory limit. */
const SCRYPT_COST = { N: 2 ** 15, r: 8, p: 3, maxmem: 64 << 20 }

function derive(passphrase: string, salt: Buffer): Promise<{ readonly key: Buffer; readonly check: Buffer }> {
  return new Promise((resolve, reject) => {
    scrypt(passphrase.normalize('NFKC'), salt, KEY_BYTES + CHECK_BYTES, SCRYPT_COST, (error, bytes) => {
      if (error === null) resolve({ key: bytes.subarray(0, KEY_BYTES), check: bytes.subarray(KEY_BYTES) })
      else reject(error)
    })
  })
}

function nonceOf(number: number, isLast: boolean): Buffer {
  const nonce = Buffer.alloc(12)
  nonce.writeUIntBE(number, 5, 6)
  nonce[11] = Number(isLast)
  return nonce
}

export async function* encrypted(plain: AsyncIterable<Buffer>, passphrase: string): AsyncGenerator<Buffer> {
  const salt = randomBytes(SALT_BYTES)
  const { key, check } = await derive(passphrase, salt)
  yield Buffer.concat([ENCRYPTED_MAGIC, salt, check])
  let number = 0
  const seal = (chunk: Buffer, isLast: boolean): Buffer => {
    const cipher = createCipheriv(CIPHER, key, nonceOf(number++, isLast))
    return Buffer.concat([cipher.update(chunk), cipher.final(), cipher.getAuthTag()])
  }
  let rest: Buffer = Buffer.alloc(0)
  for await (const bytes of plain) {
    for (rest = Buffer.concat([rest, bytes]); rest.length > CHUNK_BYTES; rest = rest.subarray(CHUNK_BYTES))
      yield seal(rest.subarray(0, CHUNK_BYTES), false)
  }
  yield seal(rest, true)
}

/** Returns only bytes of chunks that it has authenticated. Rejects with `BACKUP_PASSPHRASE` or `BACKUP_DAMAGED`. */
export async function decrypted(path: string, file: ByteSource, passphrase: string): Promise<ByteSource> {
  const head = (await file.take(HEAD_BYTES)).subarray(ENCRYPTED_MAGIC.length)
  const { key, check } = await derive(passphrase, head.subarray(0, SALT_BYTES))
  if (!timingSafeEqual(check, head.subarray(SALT_BYTES)))
    throw backupErrors.create(
      'BACKUP_PASSPHRASE',
      `the passphrase is wrong for ${path}, or its first bytes are damaged`,
    )
  let left = file.size - HEAD_BYTES
  let number = 0
  const openNext = async (): Promise<Buffer> => {
    if (left <= TAG_BYTES) throw damaged(path, 'it is truncated')
    const sealed = await file.take(Math.min(left, SEALED_BYTES))
    left -= sealed.length
    const decipher = createDecipheriv(CIPHER, key, nonceOf(number++, left === 0), { authTagLength: TAG_BYTES })
    const chunk = decipher.setAuthTag(sealed.subarray(-TAG_BYTES)).update(sealed.subarray(0, -TAG_BYTES))
    try {
      decipher.final()
    } catch {
      throw damaged(path, `encrypted chunk ${number} was modified, moved or cut`)
    }
    return chunk
  }
  let rest: Buffer = Buffer.alloc(0)
  return {
    size: left - TAG_BYTES * Math.ceil(left / SEALED_BYTES),
    async take(length) {
      const bytes = Buffer.alloc(length)
      for (let at = 0; at < length; ) {
        if (rest.length === 0) rest = await openNext()
        const copied = rest.copy(bytes, at)
        rest = rest.subarray(copied)
        at += copied
      }
      return bytes
    },
  }
}
