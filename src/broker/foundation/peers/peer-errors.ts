import { defineErrors } from '../../../lib/errors.ts'

/** Errors in communication between the nodes of a group. */
export const peerErrors = defineErrors({
  PEER_BAD_FRAME: { retriable: false, doc: 'A peer connection carried malformed data and was closed.' },
  PEER_UNREACHABLE: { retriable: true, doc: 'There is currently no connection to the peer.' },
  PEER_BUSY: { retriable: true, doc: 'Too many requests to the peer are in flight.' },
  PEER_TIMEOUT: {
    retriable: true,
    doc: 'The peer did not respond in time. It may or may not have processed the request.',
  },
  PEER_FAILED: { retriable: true, doc: 'The peer responded to a request with an error.' },
})
