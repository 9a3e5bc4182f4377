/**
 * A client says the same to every node every 30 s for as long as it lives. What comes in the bytes of the time before is not
 * taken apart again.
 */
import { HeartbeatData } from '../../remoting/bodies/client.ts'
import type { Call, Origin } from '../../remoting/route.ts'
import type { Heartbeat } from './clients.ts'

/** Of a client with some 30 topics. Longer ones are few, and would hold more memory than reading them costs. */
const REMEMBERED_BYTES = 8_192

export class HeartbeatCache {
  readonly #last = new WeakMap<Origin, { readonly bytes: Buffer; readonly heartbeat: Heartbeat }>()

  /** What a request 34 says: the same object for as long as the connection says the same. */
  read(call: Pick<Call, 'body' | 'connection' | 'language' | 'version'>): Heartbeat {
    const { body, connection, language, version } = call
    const last = this.#last.get(connection)
    if (last?.heartbeat.language === language && last.heartbeat.version === version && last.bytes.equals(body)) {
      return last.heartbeat
    }
    const data = HeartbeatData.decode(body)
    const heartbeat: Heartbeat = {
      clientId: data.clientID,
      language,
      version,
      address: connection.remoteAddress,
      producerGroups: data.producerDataSet.map(({ groupName }) => groupName),
      consumers: data.consumerDataSet,
      withoutSubscriptions: data.heartbeatFingerprint !== 0 && data.withoutSub,
    }
    // A copy: the bytes received are part of a larger block.
    if (body.length <= REMEMBERED_BYTES) this.#last.set(connection, { bytes: Buffer.from(body), heartbeat })
    return heartbeat
  }
}
