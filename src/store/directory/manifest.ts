/**
 * Records what the other files of the data directory must be, so that recovery notices one that is missing or older
 * although it looks intact. Slot file `manifest` with the JSON value
 *
 *     {"sequences":{"hard-state":12,…},"journal":{"generation":3,"segment":0}}
 *
 * A change is recorded after it is durable, and before anything depends on it. A manifest that is itself older
 * therefore hides no data, and one copy of each value suffices.
 */
import { dirname } from 'node:path'
import { type Guarded, isCount, maybe, recordOf, shape } from '../../lib/guards.ts'
import type { FileSystem } from '../fs/file-system.ts'
import { discardDamagedSlots, openSlots, type SequenceFloor, type SlotFile } from '../fs/slot-file.ts'

const isContent = shape({
  sequences: recordOf(isCount),
  /** Journals of a lower generation are retired. `segment` is the offset of the segment whose journal is in use. */
  journal: shape({ generation: isCount, segment: maybe(isCount) }),
})

type Content = Guarded<typeof isContent>
export type ListedJournal = Content['journal']

export class Manifest {
  readonly path: string
  readonly #fileSystem: FileSystem
  /** Undefined below the feature level that has a manifest. Changes are then kept in memory, until `create`. */
  #slots: SlotFile | undefined
  #content: Content = { sequences: {}, journal: { generation: 0 } }
  #saving: Promise<void> = Promise.resolve()

  constructor(fileSystem: FileSystem, path: string) {
    this.#fileSystem = fileSystem
    this.path = path
  }

  async load(): Promise<void> {
    await discardDamagedSlots(this.#fileSystem, this.path)
    const { slots, value } = await openSlots(this.#fileSystem, this.path, isContent)
    this.#slots = slots
    this.#content = value ?? this.#content
  }

  /** Replaces whatever an interrupted or undone creation has left. Idempotent. */
  async create(): Promise<void> {
    await discardDamagedSlots(this.#fileSystem, this.path)
    this.#slots ??= (await openSlots(this.#fileSystem, this.path, isContent)).slots
    await this.save()
    await this.#fileSystem.fsyncDirectory(dirname(this.path))
  }

  /** Whether the file was missing or corrupt, and has not been saved since. */
  get isLost(): boolean {
    return this.#slots !== undefined && this.#slots.value === undefined
  }

  get journal(): ListedJournal {
    return this.#content.journal
  }

  setJournal(journal: ListedJournal): Promise<void> {
    this.#content = { ...this.#content, journal }
    return this.save()
  }

  /** For the slot file `name`, whose older value would pass for the current one. */
  floorOf(name: 'hard-state' | 'trust' | 'log-start' | 'sync-mark'): SequenceFloor {
    return {
      sequence: this.#content.sequences[name] ?? 0,
      raise: (sequence) => {
        this.#content = { ...this.#content, sequences: { ...this.#content.sequences, [name]: sequence } }
        return this.save()
      },
    }
  }

  /** After a rejection, the next save includes the change. */
  save(): Promise<void> {
    const saved = this.#saving.then(() => this.#slots?.advance(Buffer.from(JSON.stringify(this.#content))))
    this.#saving = saved.catch(() => undefined)
    return saved
  }

  async close(): Promise<void> {
    await this.#saving
    await this.#slots?.close()
  }
}
