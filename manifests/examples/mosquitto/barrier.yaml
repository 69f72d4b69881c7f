# Mosquitto sends an acknowledgement first, and commits the message in the next turn of its loop. So HAProxy holds back
# all that the broker sends until the broker has answered a later ping, which it does only after that commit.
apiVersion: v1
kind: ConfigMap
metadata:
  name: barrier
data:
  haproxy.cfg: |
    global
      nbthread 1
      maxconn 1000
      tune.lua.bool-sample-conversion normal
      lua-load /barrier/barrier.lua

    listen mqtts
      bind :8883
      filter lua.barrier
      timeout connect 5s
      timeout client 2d # the broker enforces each client's keep-alive
      timeout server 2d
      timeout client-fin 30s
      server broker 127.0.0.1:8884
  barrier.lua: |
    local CONNECT, CONNACK = "\16\12\0\4MQTT\4\2\0\0\0\0", "\32\2\0\0" -- anonymous, and without a keep-alive
    local PINGREQ, PINGRESP = "\192\0", "\208\0"

    local wanted, sent, answered = 0, 0, 0 -- numbers of pings
    local failures = 0 -- a broker that has started again cannot vouch for what the one before has sent
    local wake = core.queue()

    local function exchange(socket, request, reply)
      return socket:send(request) and socket:receive(#reply) == reply
    end

    core.register_task(function()
      while true do
        local socket = core.tcp()
        socket:settimeout(7 * 86400)
        local alive = socket:connect("127.0.0.1", 1883) and exchange(socket, CONNECT, CONNACK)
        while alive do
          while sent >= wanted do wake:pop_wait() end
          sent = wanted
          alive = exchange(socket, PINGREQ, PINGRESP)
          if alive then answered = sent end
        end
        failures = failures + 1
        socket:close()
        core.msleep(100)
      end
    end)

    local Barrier = {id = "barrier"}
    Barrier.__index = Barrier

    function Barrier:new()
      return setmetatable({held = 0, failures = failures}, Barrier)
    end

    function Barrier:start_analyze(_, channel)
      if channel:is_resp() then filter.register_data_filter(self, channel) end
    end

    -- Returns how many bytes may pass.
    function Barrier:tcp_payload(txn, channel)
      if self.failures ~= failures then
        filter.wake_time(60000)
        channel:remove()
        txn:done() -- the client repeats what was not acknowledged
        return 0
      end
      local passing = 0
      if self.held > 0 and answered >= self.ping then
        passing, self.held = self.held, 0
      end
      if self.held == 0 and channel:input() > passing then
        self.held, self.ping = channel:input() - passing, sent + 1
        if wanted < self.ping then
          wanted = self.ping
          wake:push(true)
        end
      end
      filter.wake_time(self.held > 0 and 1 or 60000) -- HAProxy spins if an expired time is not replaced
      return passing
    end

    core.register_filter("barrier", Barrier, function(barrier) return barrier end)
