/** Deletes what `known` has had for longest until `max` are left. */
export function forgetOldest<Key>(known: Map<Key, unknown> | Set<Key>, max: number): void {
  for (const oldest of known.keys()) {
    if (known.size <= max) return
    known.delete(oldest)
  }
}
