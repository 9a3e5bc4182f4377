/** MQTT topic names and filters (MQTT 5 §4.7, §4.8). */

const SHARE_PREFIX = '$share/'
const TOPIC_BYTES_MAX = 65_535

export function isTopicName(topic: string): boolean {
  if (topic === '' || topic.includes('+') || topic.includes('#') || topic.includes('\0')) return false
  return topic.length * 3 <= TOPIC_BYTES_MAX || Buffer.byteLength(topic) <= TOPIC_BYTES_MAX
}

/** `$SYS` belongs to the server. A client may only report its own state there, as a Mosquitto bridge does by default. */
export const isReserved = (topic: string, clientId: string): boolean =>
  (topic === '$SYS' || topic.startsWith('$SYS/')) && topic !== `$SYS/broker/connection/${clientId}/state`

export const isShared = (filter: string): boolean => filter.startsWith(SHARE_PREFIX)

/** The filter without its `$share/name/` prefix. */
export const plainFilter = (filter: string): string =>
  isShared(filter) ? filter.slice(filter.indexOf('/', SHARE_PREFIX.length) + 1) : filter

export function isTopicFilter(filter: string): boolean {
  if (filter === '' || (isShared(filter) && !/^\$share\/[^/+#]+\/./s.test(filter))) return false
  return filter
    .split('/')
    .every((level, at, all) => level === '+' || (level === '#' && at === all.length - 1) || !/[+#]/.test(level))
}

/** Whether a filter, split into levels, matches `topic` or, with `isPrefix`, any topic that starts with it. */
export function matches(filter: readonly string[], topic: string, isPrefix = false): boolean {
  if (topic.startsWith('$') && (filter[0] === '+' || filter[0] === '#')) return false
  const levels = topic.split('/', filter.length + 1)
  for (const [at, level] of levels.entries()) {
    const wanted = filter[at]
    if (wanted === '#') return true
    if (isPrefix && at === levels.length - 1) return wanted === '+' || wanted?.startsWith(level) === true
    if (wanted !== '+' && wanted !== level) return false
  }
  return filter.length === levels.length || filter[levels.length] === '#'
}

interface TreeNode<T> {
  children: Map<string, TreeNode<T>> | undefined
  values: Set<T> | undefined
}

/** Finds the values whose filter matches a topic. Iterative, because a topic may have 65,536 levels. */
export class FilterTree<T> {
  readonly #root: TreeNode<T> = { children: undefined, values: undefined }

  get isEmpty(): boolean {
    return (this.#root.children?.size ?? 0) === 0
  }

  add(filter: string, value: T): void {
    let node = this.#root
    for (const level of filter.split('/')) {
      const children = (node.children ??= new Map<string, TreeNode<T>>())
      node = children.get(level) ?? { children: undefined, values: undefined }
      children.set(level, node)
    }
    node.values = (node.values ?? new Set<T>()).add(value)
  }

  delete(filter: string, value: T): void {
    const levels = filter.split('/')
    const path: (TreeNode<T> | undefined)[] = [this.#root]
    for (const level of levels) path.push(path.at(-1)?.children?.get(level))
    path.at(-1)?.values?.delete(value)
    for (let at = levels.length; at > 0; at--) {
      const node = path[at]
      if (node === undefined || (node.values?.size ?? 0) + (node.children?.size ?? 0) > 0) return
      path[at - 1]?.children?.delete(levels[at - 1] ?? '')
    }
  }

  match(topic: string): T[] {
    const found: T[] = []
    const collect = (node: TreeNode<T> | undefined): void => node?.values?.forEach((value) => found.push(value))
    let nodes = [this.#root]
    let allowsWildcards = !topic.startsWith('$')
    for (const level of topic.split('/')) {
      const next: TreeNode<T>[] = []
      for (const { children } of nodes) {
        const [exact, any] = [children?.get(level), allowsWildcards ? children?.get('+') : undefined]
        if (allowsWildcards) collect(children?.get('#'))
        if (exact !== undefined) next.push(exact)
        if (any !== undefined) next.push(any)
      }
      if (next.length === 0) return found
      nodes = next
      allowsWildcards = true
    }
    for (const node of nodes) {
      collect(node)
      collect(node.children?.get('#'))
    }
    return found
  }
}
