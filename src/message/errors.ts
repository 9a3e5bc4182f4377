import { defineErrors } from '../lib/errors.ts'

export const messageErrors = defineErrors({
  MESSAGE_BAD_RECORD: {
    doc: 'A stored message is corrupt: a length, the magic code or the checksum is invalid.',
    retriable: false,
  },
  MESSAGE_BAD_BATCH: {
    doc: 'The body of a batch send, a multi-queue send or its response is truncated or malformed.',
    retriable: false,
  },
  MESSAGE_BAD_PROPERTIES: {
    doc: 'A property name or value is empty or contains a separator, or the properties exceed 32,767 bytes in total.',
    retriable: false,
  },
  MESSAGE_BAD_ID: {
    doc: 'An offset message id must be 32 or 56 hexadecimal digits that encode a store address and an offset.',
    retriable: false,
  },
  MESSAGE_BAD_COMPRESSION: {
    doc: 'A body cannot be decompressed because it is corrupt or exceeds the size limit.',
    retriable: false,
  },
  MESSAGE_COMPRESSION_UNSUPPORTED: {
    doc: 'The compression type is unknown, or the package lz4-napi cannot be loaded, as in a bundle that lacks it.',
    retriable: false,
  },
})
