package settings

import "strings"

// DeviceClass names hardware that pods can claim. The schema allows exactly one of the pointers.
type DeviceClass struct {
	Name       string      `json:"name"`
	Node       string      `json:"node,omitempty"`
	USB        *USBDevice  `json:"usb,omitempty"`
	SerialPort *SerialPort `json:"serialPort,omitempty"`
	GPU        *GPU        `json:"gpu,omitempty"`

	CharacterDevice *CharacterDevice `json:"characterDevice,omitempty"`
}

// USBDevice selects USB devices. Vendor and Product are four hexadecimal digits in either case.
type USBDevice struct {
	Vendor       string `json:"vendor"`
	Product      string `json:"product"`
	SerialNumber string `json:"serialNumber,omitempty"`
}

// SerialPort selects a built-in serial port.
type SerialPort struct {
	Path string `json:"path"`
}

// GPU selects render nodes, optionally by PCI vendor.
type GPU struct {
	Vendor string `json:"vendor,omitempty"`
}

// Hardware describes what the class selects, such as "USB 0403:6001 with serial number A1".
func (c DeviceClass) Hardware() (text string) {
	switch {
	case c.USB != nil:
		if text = "USB " + strings.ToLower(c.USB.Vendor+":"+c.USB.Product); c.USB.SerialNumber != "" {
			text += " with serial number " + c.USB.SerialNumber
		}
	case c.SerialPort != nil:
		text = "serial port " + c.SerialPort.Path
	case c.GPU != nil:
		text = strings.TrimSuffix("GPU of vendor "+strings.ToLower(c.GPU.Vendor), " of vendor ")
	case c.CharacterDevice != nil:
		text = c.CharacterDevice.Path
	}
	if c.Node != "" {
		text += " on " + c.Node
	}
	return text
}

// validateDeviceClasses refuses a class that could never get a device, because each device belongs to one class,
// or because nodes refuse the path.
func validateDeviceClasses(classes []DeviceClass, ps *problems) {
	owners := map[string]string{}
	for i, c := range classes {
		if owner, taken := owners[c.Hardware()]; taken {
			ps.add("selects the same devices as class "+owner, "use one class, or set serialNumber or node", "deviceClasses", i)
		}
		owners[c.Hardware()] = c.Name
		if c.CharacterDevice == nil {
			continue
		}
		if why, refused := RefuseDevice(c.CharacterDevice.Path); refused {
			ps.add(c.CharacterDevice.Path+" "+why.Cause, why.Remedy, "deviceClasses", i, "characterDevice", "path")
		}
	}
}
