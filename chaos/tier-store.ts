/** A real S3 server behind a Toxiproxy proxy, for tiered storage. */
import toxiproxyClient from 'toxiproxy-node-client'
import { hasS3, type S3Server, startS3 } from '../testkit/object-store/s3-server.ts'
import type { Toxic } from './proxies.ts'
import { freePort, startToxiproxy, toxiproxySkipReason } from './toxiproxy-server.ts'

export interface TierStore {
  /** For `tierUrl`. It leads through the proxy. */
  readonly url: string
  readonly env: S3Server['env']
  /** `down` refuses connections. */
  disturb(toxic: Toxic | 'down'): Promise<void>
  heal(): Promise<void>
  stop(): Promise<void>
}

export const tierStoreSkipReason = (): string | undefined =>
  toxiproxySkipReason() ?? (hasS3() ? undefined : 'SeaweedFS is not installed: run npm run tools -- seaweedfs')

export async function startTierStore(): Promise<TierStore> {
  const s3 = await startS3()
  const server = await startToxiproxy()
  const client = new toxiproxyClient.Toxiproxy(server.url)
  const port = await freePort()
  const addresses = { listen: `127.0.0.1:${port}`, upstream: `127.0.0.1:${s3.port}` }
  const proxy = await client.createProxy({ name: 's3', enabled: true, ...addresses })
  return {
    url: s3.url('tier', port),
    env: s3.env,
    async disturb(toxic) {
      if (toxic === 'down') {
        await proxy.update({ enabled: false, ...addresses })
        return
      }
      for (const stream of toxic.stream === undefined ? (['upstream', 'downstream'] as const) : [toxic.stream]) {
        await proxy.addToxic({ name: stream, type: toxic.type, stream, toxicity: 1, attributes: toxic.attributes })
      }
    },
    heal: () => client.reset(),
    async stop() {
      await server.stop()
      await s3.stop()
    },
  }
}
