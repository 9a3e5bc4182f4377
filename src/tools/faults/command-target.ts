/** A fault target that works through command-line tools. Docker, Kubernetes and templates supply the commands. */
import { type Clock, sleep } from '../../lib/clock.ts'
import { errorMessage } from '../../lib/errors.ts'
import { commandText } from '../../lib/command-word.ts'
import { runOnExit } from '../../process/at-exit.ts'
import { type Argv, runProgram } from './programs.ts'
import { type FaultAction, type FaultTarget, nodeName, SIMULATED, type TargetNode } from './target.ts'

export interface FaultCommands {
  /** What the commands touch, such as a container. It must be the same after a restart. */
  readonly subject: string
  /** Run one after the other. */
  readonly inject: readonly Argv[]
  /** Whether they only tell the node to imitate the fault. */
  readonly isSimulated?: boolean
  /** Exit codes of `inject` besides 0 that mean success. */
  readonly allowedCodes?: readonly number[]
  /** Empty if the deployment heals the fault itself. */
  readonly heal: readonly Argv[]
  /** A last step of healing that depends on the state of the deployment. */
  readonly followUp?: { readonly text: string; run(): Promise<void> }
}

/** @throws if the deployment does not have the node or cannot do the action. */
export type CommandSource = (action: FaultAction, node: TargetNode) => Promise<FaultCommands>

const HEAL_ATTEMPTS = 3
const HEAL_RETRY_MS = 1_000

export function commandTarget(clock: Clock, commandsOf: CommandSource): FaultTarget {
  /** What the operator has agreed to. Nothing else is touched, whatever a node reports later. */
  const described = new Set<string>()
  const subjects = new Map<string, string>()
  const active: { readonly commands: FaultCommands; readonly disarm: readonly (() => void)[] }[] = []
  let work: Promise<unknown> = Promise.resolve()
  /** Healing must not overtake the injection that it undoes. */
  const inTurn = (step: () => Promise<void>): Promise<void> => {
    const done = work.then(step)
    work = done.catch(() => undefined)
    return done
  }

  async function healWith(argv: Argv): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        return void (await runProgram(clock, argv))
      } catch (error) {
        if (attempt === HEAL_ATTEMPTS) throw error
        await sleep(clock, HEAL_RETRY_MS)
      }
    }
  }

  return {
    async describe(action, node) {
      const { subject, inject, heal, followUp, isSimulated } = await commandsOf(action, node)
      const other = subjects.get(subject) ?? node.address
      if (other !== node.address) throw new Error(`${other} and ${node.address} both lead to ${subject}`)
      subjects.set(subject, node.address)
      described.add(`${action} ${subject}`)
      const steps = [...[...inject, ...heal].map(commandText), ...(followUp === undefined ? [] : [followUp.text])]
      return `${isSimulated === true ? SIMULATED : ''}${steps.join('; then ')}`
    },
    inject: (action, nodes) =>
      inTurn(async () => {
        const all = await Promise.all(
          nodes.map(async (node) => {
            const commands = await commandsOf(action, node)
            if (described.has(`${action} ${commands.subject}`)) return commands
            throw new Error(`${nodeName(node)} now leads to ${commands.subject}, which was not in the plan`)
          }),
        )
        for (const commands of all) active.push({ commands, disarm: commands.heal.map(runOnExit) })
        await allOf(
          all.map(async ({ inject, allowedCodes }) => {
            for (const argv of inject) await runProgram(clock, argv, { allowedCodes })
          }),
        )
      }),
    heal: () =>
      inTurn(() =>
        allOf(
          active.splice(0).map(async ({ commands: { subject, heal, followUp }, disarm }) => {
            try {
              await allOf(heal.map(healWith))
              await followUp?.run()
            } catch (error) {
              throw new Error(`${subject} may still have the fault, so check it: ${errorMessage(error)}`, {
                cause: error,
              })
            } finally {
              for (const cancel of disarm) cancel()
            }
          }),
        ),
      ),
  }
}

/** Waits for all of `work` even if some of it fails, and reports every failure. */
async function allOf(work: readonly Promise<unknown>[]): Promise<void> {
  const outcomes = await Promise.allSettled(work)
  const failures = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? errorMessage(outcome.reason) : []))
  if (failures.length > 0) throw new Error(failures.join('; '))
}
