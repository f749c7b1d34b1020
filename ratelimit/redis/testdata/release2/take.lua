-- Takes n tokens from the bucket with the key KEYS[1], or none if there are too few.
-- Returns whether they were taken, how many whole tokens remain, and after how many
-- microseconds there will be enough.
--
-- The value of the key is "level unitsPerToken time". level is how full the bucket was at
-- that time, in units. time is in microseconds on the clock of this server. All numbers are
-- integers below 2^53, which Lua represents exactly.
local unitsPerMicro, unitsPerToken = tonumber(ARGV[1]), tonumber(ARGV[2])
local burst, n = tonumber(ARGV[3]), tonumber(ARGV[4])
local size = burst * unitsPerToken
local clock = redis.call('TIME')
local now = clock[1] * 1000000 + clock[2]

-- The key expires when the bucket is full, because a full bucket is the same as none.
local function save(level)
	local millisUntilFull = math.ceil((size - level) / unitsPerMicro / 1000) + 1
	redis.call('SET', KEYS[1], string.format('%.0f %.0f %.0f', level, unitsPerToken, now), 'PX', string.format('%.0f', millisUntilFull))
end

local level, clockWentBack = size, false
local value = redis.call('GET', KEYS[1])
if value then
	local oldLevel, oldUnits, time = string.match(value, '^(%d+) (%d+) (%d+)$')
	if not oldLevel then
		return redis.error_reply('ERR ' .. KEYS[1] .. ' is not a bucket of this package')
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
return {1, math.floor(level / unitsPerToken), 0}
