/** Dependencies for a unit under test, with only the parts that the test makes it use. */

/** Any member may be missing, at any depth. Those that are given must have the types of the real ones. */
export type Fake<Real> = Real extends (...args: infer Args) => infer Result
  ? (...args: Args) => Fake<Result>
  : Real extends object
    ? Real | { readonly [Name in keyof Real]?: Fake<Real[Name]> }
    : Real

/** The type is that of the parameter that receives the result. Using a missing part fails with a `TypeError`. */
export function fakeDeps<Real>(given: NoInfer<Fake<Real>>): Real {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- services are classes, so no fake has their type
  return given as Real
}
