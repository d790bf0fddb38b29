# Usage: ruby sentinel.rb redis-rb PORT.... See "Sentinel" in README.md.
require 'redis'

library, *ports = ARGV
password = ENV['REDIS_PASSWORD']
sentinels = ports.map { |port| { host: '127.0.0.1', port: port.to_i, password: password } }
name = ENV.fetch('MASTER_NAME')
of_version = Redis::VERSION.to_i < 5 ? { host: name } : { name: name, sentinel_password: password }
master = Redis.new(sentinels: sentinels, role: :master, password: password, **of_version)

$stdout.sync = true
$stdin.each_line do |line|
  master.sadd?(library, line.strip)
  puts master.info('server')['tcp_port']
rescue Redis::BaseError => e
  warn e.inspect
  sleep 0.05
  retry
end
