package supervisor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/device/loop"
	"github.com/atollhq/atoll/pkg/volume/engine"
	"github.com/atollhq/atoll/pkg/volume/ext4"
)

// evictAfter is how long an unmounted volume may stay attached before other mount namespaces are suspected.
const evictAfter = time.Second

// ErrNotMounted is returned by Expand.
var ErrNotMounted = errors.New("the volume is not mounted on this node")

// MountRequest says how to mount a volume.
type MountRequest struct {
	Volume  string
	Dir     string   // created if missing
	Options []string // as for mount(8)
	// Formatted is set only for a volume that has never had a file system, and asks for one. It is called between
	// formatting and mounting, and must durably record that the volume is never to be formatted again.
	Formatted func(ctx context.Context) error
	// Repair lets e2fsck fix everything, even at the cost of files. Only a person may ask for that.
	Repair bool
}

// Mount waits until this node serves the volume, and then attaches, formats or checks, mounts and grows it. It replaces
// a broken mount on the directory and leaves a sound one. After an error the volume is detached, once a tool that is
// still running has ended.
// Errors: ext4.ErrDamaged, control.ErrInUse.
func (s *Supervisor) Mount(ctx context.Context, request MountRequest) error {
	return s.exclusively("mount", request.Volume, func() error {
		volume, err := s.awaitOpen(ctx, request.Volume)
		if err != nil {
			return err
		}
		if mounted, err := s.clear(ctx, request.Dir, volume.Attachment); mounted || err != nil {
			return err
		}
		device, err := s.attach(ctx, request.Volume)
		if err != nil {
			return err
		}
		defer device.Close()
		// A busy device is still mounted elsewhere, and can be shared, or belongs to a tool from an earlier attempt, in
		// which case mounting fails.
		busy := device.Busy()
		if !busy {
			if err := s.prepare(ctx, device, request); err != nil {
				return err
			}
		} else if ext4.HasErrors(device.Path) {
			return fmt.Errorf("%w: its file system has errors, and is checked once the last pod has let go of it", control.ErrInUse)
		} else if request.Formatted != nil {
			return fmt.Errorf("%w: it is still being formatted", control.ErrInUse)
		}
		if err := os.MkdirAll(request.Dir, 0o750); err != nil {
			return err
		}
		if err := s.cfg.Tools.Mount(ctx, device.Path, request.Dir, request.Options); err != nil && busy {
			return fmt.Errorf("%w: an earlier check of its file system may still be running: %w", control.ErrInUse, err)
		} else if err != nil {
			return err
		}
		// Too small is better than not mounted, and Expand reports the error.
		if err := s.cfg.Tools.GrowMounted(ctx, device.Path); err != nil {
			s.log.Warn("file system is smaller than its volume", "volume", request.Volume, "err", err)
		}
		return nil
	})
}

func (s *Supervisor) prepare(ctx context.Context, device *loop.Device, request MountRequest) error {
	tools := s.cfg.Tools
	if request.Formatted != nil {
		if err := tools.FormatIfUnused(ctx, device.Path); err != nil {
			return err
		}
		if err := request.Formatted(ctx); err != nil {
			return fmt.Errorf("record that the volume is formatted: %w", err)
		}
	}
	check := tools.Check
	if request.Repair {
		check = tools.Repair
	}
	if err := check(ctx, device.Path); err != nil || ext4.GrowsOnline() {
		return err
	}
	return tools.GrowUnmounted(ctx, device.Path)
}

// Unmount unmounts dir, if a replicated volume is mounted there. If that was the volume's last mount, Unmount returns
// once everything is durable and the device is gone; another node may then take the volume without loss.
func (s *Supervisor) Unmount(ctx context.Context, volume, dir string) error {
	return s.exclusively("unmount", volume, func() error {
		if _, err := s.clear(ctx, dir, ""); err != nil {
			return err
		}
		mounts, err := s.Mounts()
		for _, m := range mounts {
			if m.attachment == s.State().Volumes[volume].Attachment {
				return nil
			}
		}
		if err != nil {
			return err
		}
		detached := func(state State) bool { return state.Known && state.Volumes[volume].Attachment == "" }
		soon, cancel := context.WithTimeout(ctx, evictAfter)
		defer cancel()
		if _, err := s.Await(soon, detached); err == nil {
			return nil
		}
		if err := s.cfg.Tools.Evict(ctx, dir); err != nil && ctx.Err() == nil {
			s.log.Warn("other mount namespaces may keep the volume in use", "volume", volume, "err", err)
		}
		if _, err := s.Await(ctx, detached); err != nil {
			return fmt.Errorf("%w: its writes are blocked, or a process still has it open", control.ErrInUse)
		}
		return nil
	})
}

// Expand waits until a mounted volume has at least minBytes, makes its file system fill it, and returns its size.
// Errors: ErrNotMounted, ext4.ErrNotOnline.
func (s *Supervisor) Expand(ctx context.Context, volume string, minBytes int64) (sizeBytes int64, err error) {
	err = s.exclusively("grow", volume, func() error {
		state, err := s.Await(ctx, func(state State) bool {
			v := state.Volumes[volume]
			return state.Known && (v.Attachment == "" || (v.Engine != nil && v.Engine.Size >= minBytes))
		})
		if err != nil {
			return fmt.Errorf("wait for the copies to grow: %w", err)
		}
		device, err := openAttached(state.Volumes[volume].Attachment)
		if err != nil {
			return err
		}
		defer device.Close()
		if !device.Busy() {
			return ErrNotMounted
		}
		if sizeBytes, err = device.Grow(); err != nil {
			return err
		}
		return s.cfg.Tools.GrowMounted(ctx, device.Path)
	})
	return sizeBytes, err
}

func (s *Supervisor) exclusively(verb, volume string, work func() error) error {
	s.mu.Lock()
	taken := s.working[volume]
	s.working[volume] = true
	s.mu.Unlock()
	if taken {
		return fmt.Errorf("%s volume %s: %w: another operation is in progress", verb, volume, control.ErrInUse)
	}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.working, volume)
	}()
	if err := work(); err != nil {
		return fmt.Errorf("%s volume %s: %w", verb, volume, err)
	}
	return nil
}

// awaitOpen waits until the volume's engine serves, and says what it waits for if ctx ends first.
func (s *Supervisor) awaitOpen(ctx context.Context, id string) (control.Volume, error) {
	state, err := s.Await(ctx, func(state State) bool {
		e := state.Volumes[id].Engine
		return e != nil && e.Phase == engine.Serving
	})
	volume := state.Volumes[id]
	switch {
	case err == nil:
		return volume, nil
	case state.Problem != nil:
		return volume, state.Problem.Err()
	case volume.Engine == nil:
		return volume, fmt.Errorf("%w: %w", control.ErrNotOwner, err)
	case len(volume.Engine.Missing) > 0:
		return volume, fmt.Errorf("the volume waits for its copies on %s: %w", strings.Join(volume.Engine.Missing, ", "), err)
	}
	return volume, fmt.Errorf("the volume is still %s: %w", strings.TrimSpace(fmt.Sprint(volume.Engine.Phase, " ", volume.Engine.Reason)), err)
}

// attach returns the volume's device, which it makes unless there is one.
func (s *Supervisor) attach(ctx context.Context, volume string) (*loop.Device, error) {
	if attachment := s.State().Volumes[volume].Attachment; attachment != "" {
		if device, err := openAttached(attachment); !errors.Is(err, ErrNotMounted) {
			return device, err
		}
		// The device has just been cleared, and the replicator is about to notice.
		if _, err := s.Await(ctx, func(state State) bool { return state.Volumes[volume].Attachment != attachment }); err != nil {
			return nil, fmt.Errorf("%w: its last device is still being flushed", control.ErrInUse)
		}
	}
	attachment := attachmentPrefix + rand.Text()[:attachmentRandomBytes] + "." + volume
	device, err := loop.Attach(attachment, func(connection int) error {
		return s.call(ctx, control.Request{Operation: control.OpAttach, Volume: volume, Attachment: attachment}, connection)
	})
	if err != nil {
		return nil, err
	}
	// Mounts would call the file system broken until the replicator has reported the attachment.
	if _, err := s.Await(ctx, func(state State) bool { return state.Volumes[volume].Attachment == attachment }); err != nil {
		device.Close()
		return nil, fmt.Errorf("wait for the replicator to report the device: %w", err)
	}
	return device, nil
}
