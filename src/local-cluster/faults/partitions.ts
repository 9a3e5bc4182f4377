/** Tracks on which side of a network partition each node of a local cluster is. */

/** The part of a `NodePlan` that matters here. Nodes are compared by identity. */
interface Node {
  readonly broker: string
  readonly ports: { readonly peer: number }
}

export class Partitions {
  /** Nodes without an entry are on the same side. */
  readonly #sides = new Map<Node, symbol>()

  /** Moves `nodes` to a new side, where they reach only each other. */
  separate(nodes: readonly Node[]): void {
    const side = Symbol('side')
    for (const node of nodes) this.#sides.set(node, side)
  }

  /** Moves `nodes` back to the original side. */
  rejoin(nodes: readonly Node[]): void {
    for (const node of nodes) this.#sides.delete(node)
  }

  /** The `NetworkFaults.blockedPorts` of `node` in a cluster of `all`. */
  blockedPorts(node: Node, all: readonly Node[]): readonly number[] {
    return this.#unreachable(node, all).map(({ ports }) => ports.peer)
  }

  /** Whether `node` is cut off from a majority of its group. */
  isInMinority(node: Node, all: readonly Node[]): boolean {
    return this.#unreachable(node, all).length * 2 >= all.filter(({ broker }) => broker === node.broker).length
  }

  #unreachable(node: Node, all: readonly Node[]): readonly Node[] {
    return all.filter((other) => other.broker === node.broker && this.#sides.get(other) !== this.#sides.get(node))
  }
}
