/** Options of tiered storage (docs/operations/retention.md). */
import { option, optional } from '../../../lib/options.ts'
import { integer, type TextType } from '../../../lib/value-types.ts'
import { parseStoreUrl } from '../../../object-store/location.ts'

const MiB = 1024 * 1024

const storeUrl: TextType<string> = {
  allowed:
    'the path of a directory, or s3://BUCKET/PREFIX with the optional parameters endpoint, region and addressing, without credentials',
  fromText(text) {
    try {
      parseStoreUrl(text)
      return text
    } catch {
      return undefined
    }
  },
  toText: String,
}

export const tierOptions = {
  tierUrl: optional(storeUrl, {
    doc: 'Object store for the topics whose maximum age exceeds fileReservedTime. All members must share it.',
  }),
  tierCacheBytes: option(integer(MiB), {
    default: 16 * MiB,
    isLive: true,
    doc: 'Memory for reads from tiered storage. Raise it by about 256 KiB for each queue beyond 64 that is replayed at the same time.',
  }),
  tierBackupHoldHours: option(integer(0, 876_000), {
    default: 168,
    scope: 'replicated',
    isLive: true,
    doc: 'Hours for which tiered objects are kept for a backup file.',
  }),
} as const
