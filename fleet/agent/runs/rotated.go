package runs

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
)

// In a log file, each line has a prefix of up to criPrefixBytes, and the runtime splits lines at criLineBytes.
const (
	criPrefixBytes = 48
	criLineBytes   = 16 << 10
)

// rotatedFile matches a link in the kubelet's listing. The kubelet compresses all rotated files but the newest.
var rotatedFile = regexp.MustCompile(`href="(\d+\.log\.\d{8}-\d{6})"`)

// RotatedLog implements runsite.Pods. The API's logs come from the current file alone, which is empty right after a
// rotation, so this reads the file before it from the kubelet's /logs.
func (p Pods) RotatedLog(ctx context.Context, pod *corev1.Pod, container string, lastBytes int) ([]byte, error) {
	client, err := typedcore.NewForConfig(p.Kube)
	if err != nil {
		return nil, err
	}
	dir := fmt.Sprintf("/api/v1/nodes/%s/proxy/logs/pods/%s_%s_%s/%s/", pod.Spec.NodeName, pod.Namespace, pod.Name, pod.UID, container)
	listing, err := client.RESTClient().Get().AbsPath(dir).DoRaw(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the node's log files: %w", err)
	}
	var files []string
	for _, link := range rotatedFile.FindAllSubmatch(listing, -1) {
		files = append(files, string(link[1]))
	}
	if len(files) == 0 {
		return nil, nil
	}
	size := lastBytes*criPrefixBytes + criLineBytes
	end, err := client.RESTClient().Get().AbsPath(dir+slices.Max(files)).SetHeader("Range", fmt.Sprintf("bytes=-%d", size)).DoRaw(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the rotated log file: %w", err)
	}
	if len(end) >= size { // the range begins within a line
		_, end, _ = bytes.Cut(end, []byte("\n"))
	}
	return criText(end), nil
}

// criText returns the output in lines of the form "TIME STREAM TAG TEXT". The tag P marks a line that continues.
func criText(file []byte) (text []byte) {
	for line := range bytes.Lines(file) {
		switch fields := bytes.SplitN(line, []byte(" "), 4); {
		case len(fields) < 4:
		case string(fields[2]) == "P":
			text = append(text, bytes.TrimSuffix(fields[3], []byte("\n"))...)
		default:
			text = append(text, fields[3]...)
		}
	}
	return text
}
