/** A network link to a cluster that a test can cut or damage, while the cluster's own clients stay connected. */
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { freePorts } from './ports.ts'

export class Link {
  /** The name server as seen through the link. It lists the brokers with their addresses on the link. */
  namesrv = ''
  /** May change the bytes that pass in either direction, except those of the name server. */
  damage: ((bytes: Buffer) => void) | undefined
  readonly #servers: Server[] = []
  readonly #sockets = new Set<Socket>()
  #isCut = false

  /** Every address must be on 127.0.0.1, with a port of five digits, so that a frame keeps its length. */
  static async open(namesrv: string, brokers: readonly string[]): Promise<Link> {
    const link = new Link()
    const relayed = new Map<string, string>()
    for (const broker of brokers) relayed.set(broker, await link.relay(broker))
    // The changed addresses would fail a checksum, so the name server must not see a client's offer of checksums.
    relayed.set('raftmqChecksums', 'raftmqUnchecked')
    const replace = (one: string): string => relayed.get(one) ?? one
    const rewritten = (bytes: Buffer): Buffer =>
      Buffer.from(bytes.toString('latin1').replaceAll(/127\.0\.0\.1:\d+|raftmqChecksums/g, replace), 'latin1')
    link.namesrv = await link.#relay(namesrv, rewritten)
    return link
  }

  /** Returns the address on this link that leads to `to`. */
  relay(to: string): Promise<string> {
    return this.#relay(to, (bytes) => {
      this.damage?.(bytes)
      return bytes
    })
  }

  /** Drops everything silently, as a failed route does. */
  cut(): void {
    this.#isCut = true
  }

  /** Connections that have lost bytes are reset. */
  heal(): void {
    this.#isCut = false
    for (const socket of this.#sockets) socket.destroy()
  }

  close(): void {
    for (const server of this.#servers) server.close()
    this.heal()
  }

  async #relay(to: string, rewrite: (bytes: Buffer) => Buffer): Promise<string> {
    const port = await freePorts(1)
    const server = createServer({ noDelay: true }, (near) => {
      const [host, farPort] = to.split(':')
      const far = connect({ host, port: Number(farPort), noDelay: true })
      for (const [from, other] of [
        [near, far],
        [far, near],
      ] as const) {
        this.#sockets.add(from)
        from.on('data', (bytes: Buffer) => this.#isCut || other.write(rewrite(bytes)))
        from.on('error', () => undefined)
        from.on('close', () => {
          this.#sockets.delete(from)
          if (!this.#isCut) other.destroy()
        })
      }
    })
    this.#servers.push(server)
    await once(server.listen(port, '127.0.0.1'), 'listening')
    return `127.0.0.1:${port}`
  }
}
