# Never run: this workflow has only been checked with actionlint.
name: release
on:
  push:
    tags: ["v[0-9]*"]
permissions:
  contents: write
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the scripts read earlier releases from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - name: Show what the soak has not passed
        run: scripts/soak status
      - run: sudo -E env "PATH=$PATH" make release
      - name: Return what root wrote to the runner
        if: always()
        run: sudo chown -R "$USER" . "$(go env GOCACHE)" "$(go env GOMODCACHE)"
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes dist/release/*
