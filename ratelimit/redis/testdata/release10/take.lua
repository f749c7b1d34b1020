-- Takes n tokens from a bucket, or none if there are too few.
-- Returns whether they were taken, how many whole tokens remain, and after how many
-- microseconds there will be enough.
--
-- Two limits can arrive at the same name for a bucket, KEYS[1]. All releases use that name,
-- so the first limit keeps it and writes its ID to KEYS[2]. Any other limit uses KEYS[3],
-- whose name contains its ID. KEYS[4] exists if this call has already taken its tokens, and
-- the client has sent it again.
--
-- While the slot of a cluster moves, the client chooses the bucket and passes only that key.
--
-- The value of a bucket is "level unitsPerToken time". level is how full the bucket was at
-- that time, in units. time is in microseconds on the clock of this server. All numbers are
-- integers below 2^53, which Lua represents exactly.
local unitsPerMicro, unitsPerToken = tonumber(ARGV[1]), tonumber(ARGV[2])
local burst, n = tonumber(ARGV[3]), tonumber(ARGV[4])
local limitID, resendMillis = ARGV[5], ARGV[6]
local unhashed = ARGV[7] -- the value of KEYS[1] under its name in releases 1 and 2, or ''
local size = burst * unitsPerToken
local clock = redis.pcall('TIME')
if clock.err then
	return redis.error_reply('ERR the script needs the command TIME: ' .. clock.err)
end
local now = clock[1] * 1000000 + clock[2]

local ownerKey, ownBucketKey, takeKey = KEYS[2], KEYS[3], KEYS[4]
local function get(name)
	return name and redis.call('GET', name)
end

local key, value = ownBucketKey, get(ownBucketKey)
if not value and (get(ownerKey) or limitID) == limitID then
	key, value = KEYS[1], get(KEYS[1])
	if not value and unhashed ~= '' then
		value = unhashed
	end
end
if get(takeKey) then
	n = 0
end

-- The key expires when the bucket is full, because a full bucket is the same as none.
local function save(level)
	local millisUntilFull = string.format('%.0f', math.ceil((size - level) / unitsPerMicro / 1000) + 1)
	redis.call('SET', key, string.format('%.0f %.0f %.0f', level, unitsPerToken, now), 'PX', millisUntilFull)
	if ownerKey and key == KEYS[1] then
		redis.call('SET', ownerKey, limitID, 'PX', millisUntilFull)
	end
end

local level, clockWentBack = size, false
if value then
	local oldLevel, oldUnits, time = string.match(value, '^(%d+) (%d+) (%d+)$')
	if not oldLevel then
		return redis.error_reply('ERR ' .. key .. ' is not a bucket of this package, or a newer release has written it')
	end
	level, oldUnits, time = tonumber(oldLevel), tonumber(oldUnits), tonumber(time)
	if oldUnits ~= unitsPerToken then -- the limit has changed
		level = math.floor(level / oldUnits * unitsPerToken)
	end
	clockWentBack = now < time -- or this is another server
	local elapsed = math.max(0, now - time)
	if elapsed >= math.ceil(size / unitsPerMicro) then
		level = size
	else
		level = math.min(size, level + elapsed * unitsPerMicro)
	end
end

local missing = n * unitsPerToken - level
if missing > 0 then
	if clockWentBack then -- without the new time, no tokens would come back for a while
		save(level)
	end
	return {0, math.floor(level / unitsPerToken), math.ceil(missing / unitsPerMicro)}
end
level = level - n * unitsPerToken
if n > 0 or clockWentBack then
	save(level)
end
if takeKey and n > 0 then
	redis.call('SET', takeKey, '1', 'PX', resendMillis)
end
return {1, math.floor(level / unitsPerToken), 0}
