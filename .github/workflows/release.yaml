# A tag vVERSION makes a release with the files of deploy/release, if .ci/run passes.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      # The version of the checks, so that the same commit and profile give the same files.
      - run: rustup default 1.100
      - run: rustup component add llvm-tools
      - run: deploy/release --tag "$GITHUB_REF_NAME"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/release-files
          if-no-files-found: error

  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: rustup default 1.100
      - run: .ci/run

  # The only job that may write, and it runs no code of the repository or its dependencies.
  publish:
    needs: [build, check]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file NOTES.md -- *
