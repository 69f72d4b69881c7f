package onboard

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/atollhq/atoll/internal/contract/spare"
)

const maxAnswerBytes = 1 << 20

func (m *Machine) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, m.Hub+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := m.HTTP.Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	data, err := io.ReadAll(http.MaxBytesReader(nil, response.Body, maxAnswerBytes))
	if err != nil || response.StatusCode == http.StatusOK {
		return data, err
	}
	var problem struct{ Detail string }
	if json.Unmarshal(data, &problem) == nil && problem.Detail != "" {
		return nil, fmt.Errorf("the hub answers %.300q", problem.Detail)
	}
	return nil, fmt.Errorf("the hub answers with status %d; it may be down, or too old for spares", response.StatusCode)
}

func (m *Machine) checkIn(ctx context.Context, c spare.CheckIn) (sealed []byte, err error) {
	body, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	if body, err = m.call(ctx, http.MethodPost, spare.Path, body); err != nil {
		return nil, err
	}
	var answer spare.Answer
	err = json.Unmarshal(body, &answer)
	return answer.Grant, err
}

// install runs the hub's installer, not one from the image, so that a machine that was shelved for a year gets today's
// binary. The installer encrypts the disk, if the settings say so, before it writes the token.
func (m *Machine) install(ctx context.Context, g spare.Grant) error {
	script, err := m.call(ctx, http.MethodGet, "/install.sh", nil)
	if err != nil {
		return fmt.Errorf("download the installer: %w", err)
	}
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-s", "-"}, g.Args()...)...)
	cmd.Stdin, cmd.Env, cmd.WaitDelay = bytes.NewReader(script), append(os.Environ(), "ATOLL_TOKEN="+g.Token), 5*time.Second
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil && cmd.ProcessState.Success() { // even if the service has inherited the pipe
		return nil
	}
	text := strings.ReplaceAll(string(out), g.Token, "[redacted]")
	start := strings.Index(text, "Error:")
	if start < 0 {
		start = max(0, len(text)-400)
	}
	return fmt.Errorf("%.400s (%w)", strings.Join(strings.Fields(text[start:]), " "), err)
}

// hardware is what is printed on the case, by which staff can identify a machine that has no screen.
func hardware() string {
	var words []string
	for _, name := range []string{"sys_vendor", "product_name", "product_serial"} {
		text, _ := os.ReadFile("/sys/class/dmi/id/" + name) // not every machine has DMI
		words = append(words, strings.Fields(string(text))...)
	}
	return strings.Join(words, " ")
}
