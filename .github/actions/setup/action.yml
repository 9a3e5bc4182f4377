name: Set up the toolchains
description: Node.js, plus the JDK, Go, Python, Rust and micromamba that the interop tests, Toxiproxy, actionlint and SeaweedFS need.
runs:
  using: composite
  steps:
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
        cache: npm
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
        cache: maven
        cache-dependency-path: test/interop/java/*.xml
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache-dependency-path: test/interop/go/go.sum
    - uses: actions/setup-python@v6
      with:
        python-version: "3.15"
    - uses: dtolnay/rust-toolchain@1.100
    - uses: mamba-org/setup-micromamba@v3
