-- PostgreSQL's image runs this with psql, at its first start.
\getenv sink_password SINK_PASSWORD
\getenv reader_password READER_PASSWORD
create user sink password :'sink_password';
create user reader password :'reader_password';

-- As the owner, the sink can add the table in which it keeps its position.
create database iot owner sink;
\connect iot
set role sink;

-- By `id` a sink that is moved back knows which rows it has written.
create table readings (id text not null, time timestamptz not null, device text not null, celsius double precision not null);
create index on readings (time);

-- Grafana's users can send any SQL, so its account only reads.
grant select on readings to reader;
