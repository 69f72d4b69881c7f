create table prices(item text, cents int);
