-- Paces new watch streams. Each needs a TLS handshake with a node, and thousands at once would
-- make the health checks time out. That closes all watches, whose clients then return together.
--
-- HAProxy's own rules can only reject a request above a rate, and not delay it.

local STREAMS_PER_SECOND = 200
local BURST = 50

-- Waiting streams retry instead of taking a turn in a queue, where each abandoned one would delay
-- all later ones.
local BACKOFF_MS_MIN = 20
local BACKOFF_MS_MAX = 2000

---@type table<string, {tokens: number, updated: number}>
local buckets = {}

---@param name string
---@return boolean
local function take_token(name)
    local time = core.now()
    local now = time.sec + time.usec / 1e6
    local bucket = buckets[name] or { tokens = BURST, updated = now }
    buckets[name] = bucket
    local elapsed = math.max(0, now - bucket.updated)
    bucket.tokens = math.min(BURST, bucket.tokens + elapsed * STREAMS_PER_SECOND)
    bucket.updated = now
    if bucket.tokens < 1 then
        return false
    end
    bucket.tokens = bucket.tokens - 1
    return true
end

---@param bucket_name string
local function pace(_, bucket_name)
    local backoff_ms = BACKOFF_MS_MIN
    while not take_token(bucket_name) do
        core.msleep(math.random(backoff_ms))
        backoff_ms = math.min(2 * backoff_ms, BACKOFF_MS_MAX)
    end
end

core.register_action("pace", { "http-req" }, pace, 1)
