/** Deletes entries in insertion order until at most `max` remain. */
export function forgetOldest<Key>(known: Map<Key, unknown> | Set<Key>, max: number): void {
  for (const oldest of known.keys()) {
    if (known.size <= max) return
    known.delete(oldest)
  }
}
