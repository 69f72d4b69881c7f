# Fridges, meters and other devices of a site. internal/contract/device validates what these schemas cannot express.
# Numbers have no type here, so that 4, 4.5 and "4.5" are all accepted.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: devicemodels.atoll.dev
spec:
  group: atoll.dev
  scope: Cluster
  names: {kind: DeviceModel, listKind: DeviceModelList, plural: devicemodels, singular: devicemodel}
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          description: DeviceModel lists the properties of one type of device, and says where the device has each.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [properties]
              properties:
                properties:
                  description: Each property has exactly one of modbus, snmp and mqtt.
                  type: array
                  minItems: 1
                  maxItems: 64
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string, maxLength: 63, pattern: '^[A-Za-z][-A-Za-z0-9_]*$'}
                      unit: {description: Shown after the value., type: string, maxLength: 16}
                      writable: {description: Whether a Device may have a desired value for the property., type: boolean}
                      writeOnly: {description: 'The writable property is never read, and takes only commands.', type: boolean}
                      offset:
                        description: A number that is added after scaling.
                        x-kubernetes-preserve-unknown-fields: true
                      bit:
                        description: Reads one bit. Bit 0 is the lowest of a number, or the leftmost of an SNMP octet string without an encoding.
                        type: integer
                        minimum: 0
                        maximum: 1023
                      bitCount: {description: 'Reads this many bits, starting at bit. They are signed in a signed register.', type: integer, minimum: 1, maximum: 64}
                      errorValues:
                        description: Numbers, before scaling, by which the device reports that it has no reading.
                        type: array
                        maxItems: 16
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                      states:
                        description: Words that the device sends and takes in place of numbers. A write uses the first word for its value.
                        type: array
                        maxItems: 32
                        items:
                          type: object
                          required: [text, value]
                          properties:
                            text: {description: The word. Reading ignores its case., type: string, minLength: 1, maxLength: 64}
                            value:
                              description: The number for the word.
                              x-kubernetes-preserve-unknown-fields: true
                      minimum:
                        description: The lowest number that may be written. For a property that is not writable, a lower reading is bad.
                        x-kubernetes-preserve-unknown-fields: true
                      maximum:
                        description: The highest number that may be written. For a property that is not writable, a higher reading is bad.
                        x-kubernetes-preserve-unknown-fields: true
                      limit:
                        description: Raises an alarm for every device of the model.
                        type: object
                        properties:
                          above:
                            description: The highest reading that is in order, as a number.
                            x-kubernetes-preserve-unknown-fields: true
                          below:
                            description: The lowest reading that is in order, as a number.
                            x-kubernetes-preserve-unknown-fields: true
                          for:
                            description: How long readings must stay beyond a bound, such as 10m. Without it the first reading raises the alarm.
                            type: string
                            maxLength: 20
                      modbus:
                        description: Has exactly one of holding, input, coil and discrete. Addresses count from 0, as on the wire.
                        type: object
                        properties:
                          holding: {description: The address of a holding register., type: integer, minimum: 0, maximum: 65535}
                          input: {description: The address of an input register., type: integer, minimum: 0, maximum: 65535}
                          coil: {description: The address of a coil., type: integer, minimum: 0, maximum: 65535}
                          discrete: {description: The address of a discrete input., type: integer, minimum: 0, maximum: 65535}
                          type:
                            description: The type of a register's value; uint16 when absent.
                            type: string
                            enum: [int16, uint16, int32, uint32, int64, uint64, float32, float64, string]
                          length: {description: The number of registers of a string., type: integer, minimum: 1, maximum: 64}
                          block:
                            description: The range to request in place of the value alone. Properties with the same block share one request.
                            type: object
                            required: [start, count]
                            properties:
                              start: {description: The first address., type: integer, minimum: 0, maximum: 65535}
                              count: {description: At most 125 registers or 2000 bits., type: integer, minimum: 1, maximum: 2000}
                          byteOrder:
                            description: Which byte of each register is sent first; highFirst when absent.
                            type: string
                            enum: [highFirst, lowFirst]
                          wordOrder:
                            description: Which word of a longer value has the lowest address; highFirst when absent.
                            type: string
                            enum: [highFirst, lowFirst]
                          scale:
                            description: A number by which the device's value is multiplied; 1 when absent.
                            x-kubernetes-preserve-unknown-fields: true
                      snmp:
                        type: object
                        required: [oid]
                        properties:
                          encoding:
                            description: How to read an octet string. When absent, text, or bigEndian for hrPrinterDetectedErrorState.
                            type: string
                            enum: [text, hex, bigEndian, littleEndian]
                          writeType:
                            description: The type to write. When absent, the type that was read, or integer for a write-only property.
                            type: string
                            enum: [integer, gauge, timeTicks, string]
                          oid:
                            description: The numeric OID of one instance, such as 1.3.6.1.2.1.1.3.0.
                            type: string
                            maxLength: 256
                            pattern: '^\.?[0-2](\.[0-9]{1,10})+$'
                          scale:
                            description: A number by which the device's value is multiplied; 1 when absent.
                            x-kubernetes-preserve-unknown-fields: true
                      mqtt:
                        type: object
                        properties:
                          topic:
                            description: The topic of the value, below the device's topic; the device's topic itself when absent. With {topic} for the device's topic, a complete topic.
                            type: string
                            maxLength: 200
                            pattern: '^[^+#\x00-\x1f]+$'
                          field:
                            description: The value's key in a JSON message, with dots between nested keys and indexes. When absent, the whole message is the value.
                            type: string
                            maxLength: 200
                          commandPayload:
                            description: The message for a desired value, in which {value} stands for the value; the value alone when absent.
                            type: string
                            maxLength: 1024
                          commandTopic:
                            description: The topic to which a desired value is published, written like topic.
                            type: string
                            maxLength: 200
                            pattern: '^[^+#\x00-\x1f]+$'
                          scale:
                            description: A number by which the device's value is multiplied; 1 when absent.
                            x-kubernetes-preserve-unknown-fields: true
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: devices.atoll.dev
spec:
  group: atoll.dev
  scope: Cluster
  names: {kind: Device, listKind: DeviceList, plural: devices, singular: device}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Model, type: string, jsonPath: .spec.model}
        - {name: State, type: string, jsonPath: .status.state}
        - {name: Readings, type: string, jsonPath: .status.readings}
        - {name: Updated, type: date, jsonPath: .status.time}
        - {name: Node, type: string, jsonPath: .status.node, priority: 1}
        - {name: Alarm, type: string, jsonPath: .status.alarm, priority: 1}
        - {name: Problem, type: string, jsonPath: .status.problem, priority: 1}
      schema:
        openAPIV3Schema:
          description: Device is one fridge, meter or other device that the site reads and sets.
          type: object
          required: [spec]
          properties:
            metadata:
              type: object
              properties:
                name: {type: string, maxLength: 63}
            spec:
              description: Has exactly one of modbus, snmp and mqtt.
              type: object
              required: [model]
              properties:
                model: {description: The name of a DeviceModel., type: string, minLength: 1, maxLength: 253}
                intervalSeconds:
                  description: The time between two readings; 5 when absent. For MQTT, the longest time between the device's messages; 60 when absent.
                  type: integer
                  minimum: 1
                  maximum: 86400
                timeoutSeconds: {description: How long a Modbus or SNMP device may take to answer; 3 when absent., type: integer, minimum: 1, maximum: 60}
                pauseMilliseconds: {description: The wait before each Modbus or SNMP request., type: integer, minimum: 0, maximum: 10000}
                modbus:
                  description: Has either address or serial.
                  type: object
                  properties:
                    address:
                      description: HOST or HOST:PORT. The port is 502 when absent.
                      type: string
                      maxLength: 260
                      pattern: '^([A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?|\[[0-9A-Fa-f:.]+\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?$'
                    unit: {description: The unit identifier; 1 when absent., type: integer, minimum: 0, maximum: 255}
                    transport: {description: For an address; tcp when absent., type: string, enum: [tcp, udp]}
                    framing: {description: 'When absent, tcp for an address and rtu for a serial port.', type: string, enum: [tcp, rtu, ascii]}
                    connectDelaySeconds: {description: The wait between connecting and the first request., type: integer, minimum: 0, maximum: 15}
                    disconnect: {description: Closes the connection after each cycle., type: boolean}
                    writeMultiple: {description: Writes with functions 15 and 16 without trying 5 and 6., type: boolean}
                    serial:
                      description: The port for Modbus RTU or ASCII.
                      type: object
                      required: [port]
                      properties:
                        port: {description: The port's path in /dev., type: string, maxLength: 255, pattern: '^/dev/.+$'}
                        node: {description: The node that has the port. Optional for a port in /dev/serial/by-id., type: string, maxLength: 253}
                        baudRate: {description: 19200 when absent., type: integer, enum: [1200, 2400, 4800, 9600, 19200, 38400, 57600, 115200]}
                        parity: {description: Even when absent., type: string, enum: [none, even, odd]}
                        dataBits: {description: 8 when absent., type: integer, minimum: 7, maximum: 8}
                        stopBits: {description: 1 when absent., type: integer, minimum: 1, maximum: 2}
                snmp:
                  type: object
                  required: [address, version, secret]
                  properties:
                    address:
                      description: HOST or HOST:PORT. The port is 161 when absent.
                      type: string
                      maxLength: 260
                      pattern: '^([A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?|\[[0-9A-Fa-f:.]+\])(:([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?$'
                    version: {type: string, enum: [v1, v2c, v3]}
                    context: {description: The context name for v3., type: string, maxLength: 32}
                    transport: {description: The transport; udp when absent., type: string, enum: [udp, tcp]}
                    secret:
                      description: A Secret in kube-system. For v1 and v2c it has the key community; for v3 username, authPassword and, for encryption, privPassword.
                      type: string
                      maxLength: 253
                      pattern: '^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$'
                    authProtocol: {description: For v3; SHA when absent., type: string, enum: [MD5, SHA, SHA224, SHA256, SHA384, SHA512, none]}
                    privProtocol: {description: For v3; AES when absent., type: string, enum: [DES, AES, AES192, AES256, AES192C, AES256C]}
                mqtt:
                  description: The device publishes to the broker in spec.mqtt of the SiteSettings.
                  type: object
                  required: [topic]
                  properties:
                    topic:
                      description: The device's topic, without wildcards.
                      type: string
                      maxLength: 200
                      pattern: '^[^+#\x00-\x1f]+$'
                desired:
                  description: Numbers to write, by property. A value from Git is kept up; one set by hand is sent at most once, within five minutes.
                  type: object
                  maxProperties: 64
                  additionalProperties:
                    x-kubernetes-preserve-unknown-fields: true
                limits:
                  description: Limits by property, each in place of the model's.
                  type: object
                  maxProperties: 64
                  additionalProperties:
                    type: object
                    properties:
                      above:
                        description: The highest reading that is in order, as a number.
                        x-kubernetes-preserve-unknown-fields: true
                      below:
                        description: The lowest reading that is in order, as a number.
                        x-kubernetes-preserve-unknown-fields: true
                      for:
                        description: How long readings must stay beyond a bound, such as 10m. Without it the first reading raises the alarm.
                        type: string
                        maxLength: 20
            status:
              description: A copy of the live state, which `atoll device list` shows.
              type: object
              properties:
                state: {description: 'OK, Starting, Alarm, Silent or Fault.', type: string}
                time: {description: When the copy was made., type: string, format: date-time}
                node: {description: The node that drives the device., type: string}
                readings: {description: The values in one line., type: string}
                alarm: {description: Which limits are exceeded., type: string}
                problem: {description: 'Why the device is silent, or what else fails.', type: string}
                reported:
                  description: The last reading of each property.
                  type: object
                  additionalProperties:
                    type: object
                    properties:
                      value: {description: Stays as it was while the quality is bad., type: string}
                      quality: {description: Either good or bad., type: string}
                      time: {description: When the value was read., type: string, format: date-time}
                      outsideSince: {description: Since when the readings are beyond the limit., type: string, format: date-time}
                      alarm: {description: Whether that has lasted for the limit's time., type: boolean}
                desired:
                  description: What became of each desired value.
                  type: object
                  additionalProperties:
                    type: object
                    properties:
                      value: {type: string}
                      state: {description: 'One of pending, applied, unknown, failed, expired and refused.', type: string}
                      standing: {description: Whether the value is from Git or a manifest file., type: boolean}
                      setAt: {description: When the value was set by hand., type: string, format: date-time}
---
# Any node may have a serial port. Only servers write the status and read credentials.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:devices-reader
  labels:
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - {apiGroups: [atoll.dev], resources: [devices, devicemodels], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:devices-reader
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:devices-reader"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: Group, name: "atoll:agents"}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: atoll:devices-status
rules:
  - {apiGroups: [atoll.dev], resources: [devices/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: atoll:devices-status
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "atoll:devices-status"}
subjects:
  - {apiGroup: rbac.authorization.k8s.io, kind: User, name: "system:atoll-controller"}
