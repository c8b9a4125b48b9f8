-- Limits how many requests connect to the nodes at once, which HAProxy's own rules cannot do.
--
-- Each new stream needs a TLS handshake, and health checks queue behind those. If the checks time
-- out, all watches are closed, and their clients return together to cause the next timeout.

local SLOTS_PER_LANE = 8

-- No rule runs when a request fails to connect, so its slot expires after `timeout connect`. With a
-- shorter time, slow handshakes would admit more handshakes.
local SLOT_SECONDS = 4

-- Waiters poll, because an action cannot wake another request.
local BACKOFF_MS_MIN = 10
local BACKOFF_MS_MAX = 1000

---@class Slot
---@field expiry number

---@type table<string, Slot[]>
local lanes = {}

---@param name string
---@return Slot?
local function try_acquire(name)
    local time = core.now()
    local now = time.sec + time.usec / 1e6
    local slots = lanes[name] or {}
    lanes[name] = slots
    for index = 1, SLOTS_PER_LANE do
        if not slots[index] or slots[index].expiry <= now then
            slots[index] = { expiry = now + SLOT_SECONDS }
            return slots[index]
        end
    end
    return nil
end

core.register_action("acquire_slot", { "http-req" }, function(txn)
    local lane = txn:get_var("txn.lane")
    local backoff_ms = BACKOFF_MS_MIN
    local slot = try_acquire(lane)
    while not slot do
        core.msleep(math.random(backoff_ms))
        backoff_ms = math.min(2 * backoff_ms, BACKOFF_MS_MAX)
        slot = try_acquire(lane)
    end
    txn:set_priv(slot)
end)

core.register_action("release_slot", { "tcp-res" }, function(txn)
    txn:get_priv().expiry = 0
end)
