apiVersion: atoll.dev/v1
kind: ClusterVersion
metadata:
  name: atoll
  annotations:
    atoll.dev/kubernetes: "1.37" # of this version: `atoll version` prints it
    atoll.dev/confirm-after: 168h # sites can go back to the previous minor version until the rollout is over
spec:
  version: v0.4.0 # as `atoll version` says it
  programs: # sha256sum atoll-linux-*
    amd64: {sha256: 0f4c1d0f5b5a1a1de9a5dd6c25a0f5b6f4c8b6a5e2c17d1e9b7a4d3c2b1a0f9e}
    arm64: {sha256: 9e0f1a2b3c4d7a9b1e7dc1e25a6b8c4f6b5f0a256cdd5a9ed1a1a5b5f0d1c4f0, url: "https://downloads.example/v0.4.0/atoll-linux-arm64"}
