/** Opaque tokens that requesters hand back: cursors and receipts. They grant nothing, so they are not signed. */
import type * as z from 'zod'
import { consoleError } from '../core/errors.ts'

export const encodeToken = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url')

export function decodeToken<T>(name: string, schema: z.ZodType<T>, token: string): T {
  try {
    return schema.parse(JSON.parse(Buffer.from(token, 'base64url').toString()))
  } catch {
    throw consoleError('CONSOLE_BAD_REQUEST', `${name} is malformed; pass it on unchanged`)
  }
}
