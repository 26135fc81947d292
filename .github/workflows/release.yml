name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yml
  publish:
    needs: test
    runs-on: ubuntu-latest
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: stable
      - uses: docker/setup-buildx-action@v3
      - run: make dist
      - run: |
          docker buildx build --platform linux/amd64,linux/arm64 --tag "strandline:$GITHUB_REF_NAME" \
            --output "type=oci,dest=dist/strandline-$GITHUB_REF_NAME-image.tar" .
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." dist/*
