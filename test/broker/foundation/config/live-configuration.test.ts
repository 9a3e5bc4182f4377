import { describe, expect, test } from 'vitest'
import { silentLog } from '../../../../src/lib/log.ts'
import { parseProperties } from '../../../../src/lib/properties.ts'
import {
  LiveConfiguration,
  type LiveConfigurationDeps,
} from '../../../../src/broker/foundation/config/live-configuration.ts'
import { readBrokerOptions } from '../../../../src/broker/foundation/config/options.ts'
import { fakeDeps } from '../../../support/fake-deps.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { machine } from '../../../support/machine.ts'

function live(
  text = 'brokerName=b\n',
  deps: Partial<LiveConfigurationDeps> = {},
): { configuration: LiveConfiguration; clock: ManualClock } {
  const clock = new ManualClock()
  return {
    clock,
    configuration: new LiveConfiguration(readBrokerOptions(parseProperties(text, 'test'), machine), {
      clock,
      log: silentLog,
      ...deps,
    }),
  }
}

describe('LiveConfiguration', () => {
  test('prints the effective values in a parsable form', () => {
    const { configuration } = live('brokerName=b\nautoCreateTopicEnable=false\n')
    const shown = new Map(parseProperties(configuration.text, 'shown').entries.map(({ key, value }) => [key, value]))
    expect(shown.get('brokerName')).toBe('b')
    expect(shown.get('autoCreateTopicEnable')).toBe('false')
    expect(shown.get('maxMessageSize')).toBe('4194304')
  })

  test('updates values in place and increments the version', () => {
    const { configuration, clock } = live()
    const { options } = configuration
    clock.advance(5)
    configuration.update('slaveReadEnable=true\n')
    expect(options).toMatchObject({ slaveReadEnable: true })
    expect(configuration.text).toContain('slaveReadEnable=true\n')
    expect(configuration.version).toEqual({ counter: 1, stateVersion: 0, timestamp: clock.nowMs() })
  })

  test('returns group-level keys without applying them, and reports their replicated values', () => {
    const { configuration } = live('brokerName=b\nflushDiskType=SYNC_FLUSH\n')
    expect(configuration.fileMode).toEqual({ flush: 'sync' })
    expect(configuration.update('flushDiskType=ASYNC_FLUSH\nslaveReadEnable=true\n')).toMatchObject({
      flushDiskType: 'ASYNC_FLUSH',
    })
    expect(configuration.options).toMatchObject({ flushDiskType: 'SYNC_FLUSH', slaveReadEnable: true })
    expect(configuration.text).toContain('flushDiskType=SYNC_FLUSH\n')
    configuration.setReportedMode(fakeDeps({ flushDiskType: 'ASYNC_FLUSH', raftReplication: 'async' }))
    expect(configuration.text).toContain('flushDiskType=ASYNC_FLUSH\n')
    expect(configuration.text).toContain('raftReplication=async\n')
    expect(() => configuration.update('flushDiskType=SOMETIMES\n')).toThrow('SYNC_FLUSH or ASYNC_FLUSH')
  })

  test('saves node-level keys to the file, and applies them even if saving fails', () => {
    const saved: [string, string][] = []
    const { configuration } = live('brokerName=b\n', { saveSettings: (changes) => saved.push(...changes) })
    configuration.update('slaveReadEnable=true\nflushDiskType=ASYNC_FLUSH\n')
    configuration.update('flushDiskType=SYNC_FLUSH\n')
    expect(saved).toEqual([['slaveReadEnable', 'true']])

    const warnings: string[] = []
    const fails = live('brokerName=b\n', {
      saveSettings: () => {
        throw new Error('read-only file system')
      },
      log: { ...silentLog, warn: (fields) => warnings.push(JSON.stringify(fields)) },
    })
    expect(fails.configuration.update('slaveReadEnable=true\n').unsaved).toContain('lost on restart: read-only')
    expect(fails.configuration.options.slaveReadEnable).toBe(true)
    expect(warnings).toEqual(['{"keys":"slaveReadEnable","reason":"read-only file system"}'])
  })

  test('neither applies nor saves a replicated option', () => {
    const saved: [string, string][] = []
    const { configuration } = live('brokerName=b\n', { saveSettings: (changes) => saved.push(...changes) })
    const { settings } = configuration.update('fileReservedTime=+0720\nslaveReadEnable=true\n')
    expect([settings, saved]).toEqual([{ fileReservedTime: '720' }, [['slaveReadEnable', 'true']]])
    expect(configuration.options).toMatchObject({ fileReservedTime: 72, slaveReadEnable: true })
  })

  test('rejects a value that would prevent the next start', () => {
    const { configuration } = live('maxMessageSize=1024\nmaxInFlightBytes=1048576\n')
    expect(() => configuration.update('maxMessageSize=1048576\n')).toThrow(
      'maxMessageSize=1048576 is invalid: it must be below maxInFlightBytes (1048576)',
    )
    expect(configuration.options.maxMessageSize).toBe(1_024)
    expect(configuration.update('maxMessageSize=1048575\n').settings).toEqual({ maxMessageSize: '1048575' })
  })

  test('advertises a changed address without saving it, and keeps the listeners', () => {
    const { configuration } = live('brokerName=b\n', { saveSettings: () => expect.fail('saved') })
    const { listenPort, peerListen } = configuration.options
    expect(configuration.update('brokerIP1=localhost\nlistenPort=32768\n').unsaved).toBeUndefined()
    expect(configuration.options).toMatchObject({
      advertised: { host: 'localhost', port: 32_768 },
      listenPort,
      peerListen,
    })
    configuration.update(`listenPort=${listenPort}\n`)
    expect(configuration.options.advertised).toEqual({ host: 'localhost', port: listenPort })
    expect(() => configuration.update('brokerIP1=0.0.0.0\n')).toThrow('a single reachable host')
  })

  test('accepts the current value of a key that cannot be changed', () => {
    const { configuration } = live('brokerName=b\nraftAdvertisedPort=20911\n')
    configuration.update('brokerName=b\nlistenPort=10911\n')
    expect(configuration.options.advertised.port).toBe(20_911)
    expect(configuration.version.counter).toBe(0)
  })

  test.each([
    [
      'that cannot be changed at runtime',
      'maxMessageSize=1024\nhaListenPort=1\n',
      'haListenPort cannot be changed while the broker is running',
    ],
    ['that is unknown', 'maxMessageSize=1024\ncolour=red\n', 'a broker has no colour'],
    ['that is misspelled', 'maxmessagesize=1024\n', 'a broker has no maxmessagesize; did you mean maxMessageSize?'],
    ['that has no effect', 'maxMessageSize=1024\nuseTLS=true\n', 'useTLS has no effect: '],
    ['with an invalid value', 'maxMessageSize=1024\nbrokerPermission=9\n', 'brokerPermission=9'],
  ])('rejects the whole update for a key %s', (_name, text, expected) => {
    const { configuration } = live()
    expect(() => configuration.update(text)).toThrow(
      expect.objectContaining({ code: 'BROKER_INVALID_PARAMETER', message: expect.stringContaining(expected) }),
    )
    expect(configuration.options.maxMessageSize).toBe(4_194_304)
    expect(configuration.version.counter).toBe(0)
  })
})
