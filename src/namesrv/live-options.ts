/** The options in force, which code 318 changes while the name server runs (RocketMQ Configuration). */
import { editProperties } from '../lib/edited-properties.ts'
import { errorMessage } from '../lib/errors.ts'
import { formatProperties, parseRemoteProperties } from '../lib/properties.ts'
import { namesrvErrors } from './errors.ts'
import {
  changeNamesrvOptions,
  formatNamesrvOptions,
  type NamesrvOptions,
  namesrvOptionTable,
  shownNamesrvOptions,
} from './options.ts'
import type { TextFiles } from './text-files.ts'

/** Besides the live options. Both take effect at the next start, which no allowed value can prevent. */
const SETTABLE_FOR_NEXT_START = ['scanNotActiveBrokerInterval', 'serverChannelMaxIdleTimeSeconds']

/** An allowlist in effect: a new option cannot be set remotely unless it is marked live. */
const neverChanged: readonly string[] = [
  'rocketmqHome',
  ...Object.entries(namesrvOptionTable)
    .filter(([key, { isLive }]) => isLive !== true && !SETTABLE_FOR_NEXT_START.includes(key))
    .map(([key]) => key),
]

export class LiveOptions {
  readonly #files: TextFiles
  #options: NamesrvOptions

  constructor(deps: { readonly files: TextFiles; readonly options: NamesrvOptions }) {
    this.#files = deps.files
    this.#options = deps.options
  }

  get current(): NamesrvOptions {
    return this.#options
  }

  /**
   * Changes options by a `.properties` text, and in the file `configStorePath`, whose other lines stay.
   * Throws NAMESRV_REFUSED for keys of the black list, OPTIONS_INVALID, NAMESRV_NOT_WRITTEN;
   * then nothing changed.
   */
  change(text: string): void {
    const changes = parseRemoteProperties(text, 'the request')
    const blackList = new Set([...neverChanged, ...this.#options.configBlackList.split(';')])
    if (changes.entries.some(({ key }) => blackList.has(key))) {
      throw namesrvErrors.create('NAMESRV_REFUSED', 'Can not update config in black list.')
    }
    const options = changeNamesrvOptions(this.#options, changes)
    const { configStorePath: path } = options
    const asked = new Set(changes.entries.map(({ key }) => key))
    const changed = formatNamesrvOptions(options).filter(([key]) => asked.has(key))
    try {
      this.#files.write(path, editProperties(this.#files.read(path) ?? '', changed))
    } catch (error) {
      throw namesrvErrors.create('NAMESRV_NOT_WRITTEN', `${path}: ${errorMessage(error)}`, error)
    }
    this.#options = options
  }

  /** As a `.properties` text. */
  format(): string {
    return formatProperties(shownNamesrvOptions(this.#options))
  }
}
