name: Set up the toolchains
description: Node.js, plus the JDK, Go, Rust and micromamba that the interop tests, Toxiproxy, actionlint and SeaweedFS need.
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v6
      with:
        node-version: "26"
        cache: npm
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: "25"
        cache: maven
        cache-dependency-path: test/interop/java/*.xml
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        cache-dependency-path: test/interop/go/go.sum
    - uses: dtolnay/rust-toolchain@stable
    - uses: mamba-org/setup-micromamba@v2
