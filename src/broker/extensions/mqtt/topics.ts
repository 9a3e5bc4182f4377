/** MQTT topic names and filters (MQTT 5 §4.7, §4.8). */

const SHARE_PREFIX = '$share/'
const TOPIC_BYTES_MAX = 65_535
/**
 * Only this many levels of a topic are indexed, and deeper ones are compared one candidate at a time. A topic therefore
 * matches at most 2^12 branches of a `FilterTree`.
 */
export const INDEXED_LEVELS = 12

export function isTopicName(topic: string): boolean {
  if (topic === '' || topic.includes('+') || topic.includes('#') || topic.includes('\0')) return false
  return topic.length * 3 <= TOPIC_BYTES_MAX || Buffer.byteLength(topic) <= TOPIC_BYTES_MAX
}

/**
 * `$SYS` belongs to the server. A client may only report its own state there, as a Mosquitto bridge does by default.
 */
export const isReserved = (topic: string, clientId: string | undefined): boolean =>
  (topic === '$SYS' || topic.startsWith('$SYS/')) &&
  (clientId === undefined || topic !== `$SYS/broker/connection/${clientId}/state`)

export const isShared = (filter: string): boolean => filter.startsWith(SHARE_PREFIX)

/** The filter without its `$share/name/` prefix. */
export const plainFilter = (filter: string): string =>
  isShared(filter) ? filter.slice(filter.indexOf('/', SHARE_PREFIX.length) + 1) : filter

/** The filter of a shared subscription whose key is scoped by user. */
export const filterOfShare = (key: string): string => key.slice(key.indexOf(SHARE_PREFIX))

export function isTopicFilter(filter: string): boolean {
  if (filter === '' || (isShared(filter) && !/^\$share\/[^/+#]+\/./s.test(filter))) return false
  return filter
    .split('/')
    .every((level, at, all) => level === '+' || (level === '#' && at === all.length - 1) || !/[+#]/.test(level))
}

const levelEnd = (text: string, from: number): number => {
  const end = text.indexOf('/', from)
  return end < 0 ? text.length : end
}

/** Whether `filter` matches `topic` or, with `isPrefix`, any topic that starts with it. */
export function matches(filter: string, topic: string, isPrefix = false): boolean {
  if (topic.startsWith('$') && (filter[0] === '+' || filter[0] === '#')) return false
  let at = 0
  for (let position = 0; position < filter.length; position++) {
    const wanted = filter[position]
    if (wanted === '#' || (isPrefix && at === topic.length)) return true
    if (wanted === '+') at = levelEnd(topic, at)
    else if (wanted === topic[at]) at++
    // `a/#` also matches `a`.
    else return at === topic.length && wanted === '/' && filter[position + 1] === '#'
  }
  return at === topic.length
}

/** An upper bound on the cost of `matches`, in the units of `pace`. */
export const matchUnits = (filter: string, topic: string): number => 0.2 + filter.length / 128 + topic.length / 8_192

interface TreeNode<T> {
  children: Map<string, TreeNode<T>> | undefined
  /** The values at this node, each with its filter. */
  values: Map<T, string> | undefined
}

/** Finds the values whose filter matches a topic. A value has one filter. */
export class FilterTree<T> {
  readonly #root: TreeNode<T> = { children: undefined, values: undefined }

  get isEmpty(): boolean {
    return (this.#root.children?.size ?? 0) === 0
  }

  add(filter: string, value: T): void {
    let node = this.#root
    for (const level of filter.split('/', INDEXED_LEVELS)) {
      const children = (node.children ??= new Map<string, TreeNode<T>>())
      node = children.getOrInsertComputed(level, () => ({ children: undefined, values: undefined }))
    }
    node.values = (node.values ?? new Map<T, string>()).set(value, filter)
  }

  delete(filter: string, value: T): void {
    const levels = filter.split('/', INDEXED_LEVELS)
    const path: (TreeNode<T> | undefined)[] = [this.#root]
    for (const level of levels) path.push(path.at(-1)?.children?.get(level))
    path.at(-1)?.values?.delete(value)
    for (let at = levels.length; at > 0; at--) {
      const node = path[at]
      if (node === undefined || (node.values?.size ?? 0) + (node.children?.size ?? 0) > 0) return
      path[at - 1]?.children?.delete(levels[at - 1] ?? '')
    }
  }

  /**
   * Returns the matching values, and adds the cost of the search to `work`. Filters that match only in part can make
   * that cost much higher than the number of results.
   */
  match(topic: string, work: { units: number }): T[] {
    const found: T[] = []
    const collect = (node: TreeNode<T> | undefined): void => node?.values?.forEach((_, value) => found.push(value))
    const levels = topic.split('/', INDEXED_LEVELS)
    let nodes = [this.#root]
    let allowsWildcards = !topic.startsWith('$')
    for (const level of levels) {
      const next: TreeNode<T>[] = []
      work.units += nodes.length / 4
      for (const { children } of nodes) {
        const exact = children?.get(level)
        const any = allowsWildcards ? children?.get('+') : undefined
        if (allowsWildcards) collect(children?.get('#'))
        if (exact !== undefined) next.push(exact)
        if (any !== undefined) next.push(any)
      }
      nodes = next
      allowsWildcards = true
    }
    for (const node of nodes) {
      if (levels.length < INDEXED_LEVELS) {
        collect(node)
        collect(node.children?.get('#'))
        continue
      }
      for (const [value, filter] of node.values ?? []) {
        work.units += matchUnits(filter, topic)
        if (matches(filter, topic)) found.push(value)
      }
    }
    work.units += found.length
    return found
  }
}
