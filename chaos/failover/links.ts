/**
 * Faults of single links. They apply where the bridge hands a packet to its recipient, so the sender learns of them
 * only as it would on a real network. They need no netem, which small kernels lack.
 */
import { type Host, shell } from './hosts.ts'

type End = Pick<Host, 'address' | 'link'>

export interface Impairment {
  /** The share of packets that are dropped at random. */
  readonly lossRatio?: number
  /** In the syntax of tc, such as `50mbit`. All impaired links to one host share it. */
  readonly rate?: string
  /** Connections to this port are not affected. */
  readonly sparedPort?: number
}

const CLASS = { spared: '1:1', impaired: '1:2' } as const

/** Classic BPF that matches the share `ratio` of the IPv4 packets from `address`. */
function matcher(address: string, ratio: number): string {
  const program = [
    '32 0 0 26', // Load the source address.
    `21 0 3 ${Buffer.from(address.split('.').map(Number)).readUInt32BE()}`, // If it differs, go to the last line.
    '32 0 0 4294963256', // Load a random number.
    `37 1 0 ${Math.floor(ratio * 0xff_ff_ff_ff)}`, // If it is greater, go to the last line.
    '6 0 0 4294967295', // Match.
    '6 0 0 0', // Do not match.
  ]
  return [program.length, ...program].join()
}

export class Links {
  readonly #impaired = new Set<string>()

  /** Each recipient can have one impairment at a time. */
  async oneWay(senders: readonly End[], recipients: readonly End[], impairment: Impairment): Promise<void> {
    const { lossRatio, rate = '10gbit', sparedPort } = impairment
    const commands = recipients.flatMap(({ link }) => {
      this.#impaired.add(link)
      const filter = `tc filter add dev ${link} parent 1: protocol ip`
      return [
        `tc qdisc add dev ${link} root handle 1: htb default 1`,
        `tc class add dev ${link} parent 1: classid ${CLASS.spared} htb rate 10gbit burst 1m cburst 1m quantum 65536`,
        `tc class add dev ${link} parent 1: classid ${CLASS.impaired} htb rate ${rate} quantum 65536`,
        `tc qdisc add dev ${link} parent ${CLASS.impaired} bfifo limit ${lossRatio === undefined ? '300k' : 1}`,
        ...(sparedPort === undefined ? [] : ['sport', 'dport']).map(
          (side) => `${filter} prio 1 u32 match ip ${side} ${sparedPort} 0xffff flowid ${CLASS.spared}`,
        ),
        ...senders.map(
          ({ address }) =>
            `${filter} prio 2 bpf bytecode '${matcher(address, lossRatio ?? 1)}' flowid ${CLASS.impaired}`,
        ),
      ]
    })
    await shell(commands.join('\n'))
  }

  async between(one: End, others: readonly End[], impairment: Impairment): Promise<void> {
    await Promise.all([this.oneWay([one], others, impairment), this.oneWay(others, [one], impairment)])
  }

  /** Limits all that `host` sends, as its network card would. Returns a function that lifts the limit. */
  async limitOutput(host: Host, rate: string): Promise<() => Promise<unknown>> {
    await shell(`tc qdisc add dev eth0 root tbf rate ${rate} burst 64k latency 50ms`, host.prefix)
    return () => shell('tc qdisc del dev eth0 root', host.prefix)
  }

  async repair(): Promise<void> {
    await shell([...this.#impaired].map((link) => `tc qdisc del dev ${link} root`).join('\n'))
    this.#impaired.clear()
  }
}
