//! Static dispatch to a list of services.

/// Makes `Services` and `All` of lines `module::Handler(State, needs…)`.
/// A handler is made by `Handler::new(engine, state, states of the services that it needs…)`.
macro_rules! services {
    ($($module:ident::$handler:ident($state:ty $(, $needs:ident)*),)*) => {
        /// The state of all services of a shard. A new term begins with the default.
        #[derive(Debug, Default)]
        pub(crate) struct Services {
            $(pub(crate) $module: $state,)*
        }

        impl Services {
            $(fn $module<'a>(&'a mut self, engine: &'a mut Engine) -> $module::$handler<'a> {
                $module::$handler::new(engine, &mut self.$module $(, &mut self.$needs)*)
            })*

            fn each_log(&mut self, engine: &mut Engine) -> impl Iterator<Item = Log> + use<> {
                [$(self.$module(engine).log()),*].into_iter().flatten()
            }
        }

        /// All services as one: a call goes to each in turn, or to the one that it concerns.
        struct All<'a> {
            engine: &'a mut Engine,
            services: &'a mut Services,
        }

        impl Service for All<'_> {
            type Task = ServiceTask;
            type Collector = ServiceCollector;

            fn begin_term(&mut self, io: &mut Io<'_>) {
                $(self.services.$module(self.engine).begin_term(io);)*
            }

            fn tick(&mut self, io: &mut Io<'_>) {
                $(self.services.$module(self.engine).tick(io);)*
            }

            #[allow(unreachable_code, reason = "a service may have none")]
            fn perform(&mut self, task: ServiceTask, io: &mut Io<'_>) {
                $(let task = match task.take::<$module::$handler>() {
                    Ok(task) => return self.services.$module(self.engine).perform(*task, io),
                    Err(other) => other,
                };)*
                unreachable!("{task:?} is the task of a service that is not in the list");
            }

            fn durable_arrives(
                &mut self,
                transaction: &mut Transaction,
                source: (ShardId, u64),
                effect: Durable,
                io: &mut Io<'_>,
            ) -> Option<Durable> {
                $(let effect = self.services.$module(self.engine).durable_arrives(transaction, source, effect, io)?;)*
                Some(effect)
            }

            fn session_ended(&mut self, transaction: &mut Transaction, departure: &Departure, io: &mut Io<'_>) {
                $(self.services.$module(self.engine).session_ended(transaction, departure, io);)*
            }

            fn account_removed(&mut self, account: &BareJid, budget: &mut usize, io: &mut Io<'_>) -> bool {
                $(self.services.$module(self.engine).account_removed(account, budget, io))&*
            }

            fn domain_removed(
                &mut self,
                domain: &str,
                slot: u16,
                budget: &mut usize,
                io: &mut Io<'_>,
            ) -> Result<bool, heronry_rows::RowsError> {
                Ok($(self.services.$module(self.engine).domain_removed(domain, slot, budget, io)?)&&*)
            }

            fn restore(
                &mut self,
                transaction: &mut Transaction,
                rows: &mut Vec<&(Key, Value)>,
                io: &mut Io<'_>,
            ) -> Result<(), NotRestored> {
                $(self.services.$module(self.engine).restore(transaction, rows, io)?;)*
                Ok(())
            }

            fn specs() -> impl Iterator<Item = &'static Spec> {
                std::iter::empty()$(.chain($module::$handler::specs()))*
            }

            fn route_durable(config: &Config, level: u32, stanza: &Arc<Stanza>) -> Option<(ShardId, Durable)> {
                None$(.or_else(|| $module::$handler::route_durable(config, level, stanza)))*
            }

            fn sent(&mut self, sender: SessionIndex, frame: u64, repeat: bool, stanza: Arc<Stanza>, io: &mut Io<'_>) {
                let Some(to) = &stanza.to else { return };
                $(if $module::$handler::has(self.engine.config(), to) {
                    return self.services.$module(self.engine).sent(sender, frame, repeat, stanza, io);
                })*
            }

            fn forwarded(&mut self, receipt: Receipt, forward: Forward, io: &mut Io<'_>) {
                let Some(to) = &forward.stanza.to else { return };
                $(if $module::$handler::has(self.engine.config(), to) {
                    return self.services.$module(self.engine).forwarded(receipt, forward, io);
                })*
            }

            #[allow(unreachable_code, reason = "a service may have none")]
            fn collect(&mut self, of: ServiceCollector, replies: Vec<Arc<Stanza>>, last: bool, io: &mut Io<'_>) -> Next {
                $(let of = match of.take::<$module::$handler>() {
                    Ok(of) => return self.services.$module(self.engine).collect(*of, replies, last, io),
                    Err(other) => other,
                };)*
                unreachable!("{of:?} is the collector of a service that is not in the list");
            }

            fn take_stanza(
                &mut self,
                transaction: &mut Transaction,
                to: &Awake<Jid>,
                stanza: &Arc<Stanza>,
                io: &mut Io<'_>,
            ) -> bool {
                $(self.services.$module(self.engine).take_stanza(transaction, to, stanza, io))||*
            }

            fn effect_in_row(&mut self, row: &Value, io: &Io<'_>) -> Option<Durable> {
                None$(.or_else(|| self.services.$module(self.engine).effect_in_row(row, io)))*
            }

            fn actor_answers(&mut self, entity: &Entity, answer: Answer, io: &mut Io<'_>) -> Option<Answer> {
                $(let answer = self.services.$module(self.engine).actor_answers(entity, answer, io)?;)*
                Some(answer)
            }

            fn browse(&mut self, ticket: u64, request: &heronry_broker_engine::browse::Browse, io: &mut Io<'_>) -> bool {
                $(self.services.$module(self.engine).browse(ticket, request, io))||*
            }

            fn explain(&mut self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
                $(self.services.$module(self.engine).explain(attempt, io)?;)*
                Ok(())
            }

            fn check_request(
                &mut self,
                request: &heronry_broker_engine::engine::rights::DeviceRequest,
                io: &mut Io<'_>,
            ) -> Result<(), Denial> {
                $(self.services.$module(self.engine).check_request(request, io)?;)*
                Ok(())
            }

            fn session_taken_up(&mut self, index: SessionIndex, io: &mut Io<'_>) {
                $(self.services.$module(self.engine).session_taken_up(index, io);)*
            }

            fn account_wakes(&mut self, account: &BareJid, io: &mut Io<'_>) {
                $(self.services.$module(self.engine).account_wakes(account, io);)*
            }

            fn drain(&mut self, io: &mut Io<'_>) -> u64 {
                0$(+ self.services.$module(self.engine).drain(io))*
            }

            fn cut(
                &mut self,
                transaction: &mut Transaction,
                map: &heronry_broker_engine::engine::ShardMap,
                io: &mut Io<'_>,
            ) -> Result<(), heronry_rows::RowsError> {
                $(self.services.$module(self.engine).cut(transaction, map, io)?;)*
                Ok(())
            }

            fn removing_account(
                &mut self,
                transaction: &mut Transaction,
                account: &BareJid,
                io: &mut Io<'_>,
            ) -> Result<(), StanzaError> {
                $(self.services.$module(self.engine).removing_account(transaction, account, io)?;)*
                Ok(())
            }
        }
    };
}

pub(super) use services;
