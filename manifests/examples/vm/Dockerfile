FROM debian:12-slim AS qemu
RUN apt-get update && apt-get install -y --no-install-recommends qemu-system-x86 && rm -rf /var/lib/apt/lists

FROM scratch AS disk
COPY --chmod=644 disk.qcow2 /
