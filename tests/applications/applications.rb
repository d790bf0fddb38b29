# Usage: ruby applications.rb PORT PORT PORT. Prints a line for each library. $WITHOUT names those to skip.
require 'logger'
require 'active_support'
require 'active_support/core_ext/numeric/time'
require 'moneta'
require 'rack'
require 'rack/attack'
require 'redis'
require 'redis-namespace'
require 'redis-store'

URLS = ARGV.map { |port| "redis://127.0.0.1:#{port}" }
CLIENTS = URLS.map { |url| Redis.new(url: url) }
Redis.silence_deprecations = true
$passed = true

def expect(wanted, actual)
  raise "expected #{wanted.inspect}, got #{actual.inspect}" unless wanted == actual
end

def check(name)
  return puts "skipped #{name}" if ENV.fetch('WITHOUT', '').split.include?(name)

  yield
  puts "ok #{name}"
rescue StandardError => e
  puts "FAILED #{name} #{e.full_message}"
  $passed = false
end

check 'redis-rack' do
  require 'rack/session/redis'
  count_views = ->(env) { [200, {}, [(env['rack.session']['views'] = env['rack.session']['views'].to_i + 1).to_s]] }
  cookie = nil
  URLS.each.with_index(1) do |url, views|
    site = Rack::Session::Redis.new(count_views, redis_server: url, expire_after: 600)
    response = Rack::MockRequest.new(site).get('/', 'HTTP_COOKIE' => cookie)
    cookie ||= response['Set-Cookie'].split(';').first
    expect views.to_s, response.body
  end
end

check 'rack-attack' do
  Rack::Attack.throttle('all', limit: 4, period: 10**9) { 'ann' }
  site = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))
  codes = (CLIENTS * 2).map do |client|
    Rack::Attack.cache.store = client
    site.get('/').status
  end
  expect [200, 200, 200, 200, 429, 429], codes
end

check 'activesupport' do
  a, b, c = URLS.map do |url|
    ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url, namespace: 'rails', read_timeout: 10)
  end
  expect [1], a.fetch('page', expires_in: 600) { [1] }
  expect [1], b.fetch('page') { [2] }
  expect [1, 2, 3], ([a, b, c].map { |cache| cache.increment('hits', 1, expires_in: 600) })
  c.delete_matched('pa*')
  expect false, a.exist?('page')
end

check 'redis-store' do
  a, b = URLS.map { |url| Redis::Store::Factory.create("#{url}/0/store") }
  a.setnx('cart', { items: 2 }, expire_after: 600)
  b.setnx('cart', { items: 3 }, expire_after: 600)
  expect({ items: 2 }, b.get('cart'))
  expect true, b.ttl('cart').between?(1, 600)
end

check 'redis-namespace' do
  a, b, c = CLIENTS.map { |client| Redis::Namespace.new(:shop, redis: client) }
  expect [1, 5], (a.multi { |both| both.hset('stock', 'tea', 2) && both.hincrby('stock', 'tea', 3) })
  expect %w[tea 5], b.eval("return redis.call('hgetall', KEYS[1])", keys: ['stock'])
  expect ['stock'], c.keys('*')
end

check 'moneta' do
  stores = CLIENTS.map { |client| Moneta.new(:Redis, backend: client, prefix: 'moneta', expires: 600) }
  expect 1, stores.map { |store| Thread.new { store.create('winner', [1]) } }.count(&:value)
  expect [1, 2, 3], (stores.map { |store| store.increment('hits') })
  expect [[1], nil, nil], (stores.map { |store| store.delete('winner') })
end

check 'rollout' do
  require 'rollout'
  a, b, c = CLIENTS.map { |client| Rollout.new(client) }
  a.activate_user(:chat, 7)
  expect [true, false], [b.active?(:chat, 7), b.active?(:chat, 8)]
  c.deactivate(:chat)
  expect false, a.active?(:chat, 7)
end

exit $passed
