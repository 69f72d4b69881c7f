package containerd

import "os/exec"

// NVIDIAHandler names the runtime handler, and the RuntimeClass, for NVIDIA's container runtime.
const NVIDIAHandler = "nvidia"

// FindNVIDIARuntime returns the path of NVIDIA's container runtime, or "" if the host has none. As in K3s, the GPU
// operator's copy takes precedence over one in PATH.
func FindNVIDIARuntime() string {
	const binary = "nvidia-container-runtime"
	for _, candidate := range []string{"/usr/local/nvidia/toolkit/" + binary, binary} {
		path, err := exec.LookPath(candidate)
		if err == nil {
			return path
		}
	}
	return ""
}
